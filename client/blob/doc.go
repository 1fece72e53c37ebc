// Package blob splits content into chunks for the cluster's blob store, and packs
// and extracts the archives that carry directories. Clients and nodes share it.
//
// Inputs, outputs and saves follow one set of rules. Files, directories, permission
// bits, modification times and hard links are kept. So is a symbolic link to something
// in the archive; an absolute one becomes relative. A link to a file elsewhere in the
// root is stored as that file. What remains (other links, sockets, FIFOs, devices,
// unreadable files, and names and holes that the options exclude) is reported and
// skipped, and never costs another entry.
//
// Extract trusts nothing in an archive, and Pack nothing in a directory. Only
// Send starts goroutines, and it waits for them.
package blob
