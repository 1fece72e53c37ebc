// Package seal encrypts the two key files of a data directory.
//
// A sealed directory has keys.sealed instead of node.key and store.key. That
// file holds both keys twice, in the format of internal/sealed: once under the
// operator's secret and once under a recovery key.
//
// While keys.sealed exists it is the only source of the keys. It is written
// before the plaintext files are removed, and removed after they are written
// back, so a crash at any point leaves a directory that opens.
//
// Changes hold a lock on the directory. The package starts no goroutines.
//
// Sealing is done on the node's own host. The API cannot do this, because that would let a token
// run commands on a host.
//
// Two sources override the method that a directory was sealed with: the configuration key
// unseal_file, and then a systemd credential named holdfast-seal.
package seal
