// Package safetar has the rules for extracting a tar that nobody trusts: which names and
// links it may have, how many entries, and what its files count against a limit.
//
// Three formats share them, and each creates its own files, through calls that cannot
// leave the destination (os.Root or openat2). They differ on purpose:
//
//	format            names       symbolic links   a link in an entry's path
//	inputs, outputs   CheckName   LinkIsLocal      is refused
//	workspace saves   CheckName   lead anywhere    is refused
//	image layers      LayerName   lead anywhere    is resolved within the image
//
// Inputs and outputs land among a user's own files; on Windows their names must pass
// IsPortable. The links of the other two are only followed inside a sandbox.
package safetar
