// Package rawclone has all the code that runs after a raw clone of this Go program, and the functions that start it:
//
//	init, command and Exec's supervisor   init*.go                cloned from the launcher
//	cleanup process                       cleanup.go              shares the node's memory
//	freeze guard                          freezeguard.go          shares the node's memory
//
// Such a child has one thread, no scheduler and no garbage collector. Of the program it can use only
// code, constants and one Image. An init does not even have the rest mapped (memory.go).
//
// # Invariants
//
//   - Each function that a child runs is nosplit. It allocates nothing, stores no Go pointer, uses no
//     package variable, and calls only other such functions and the raw system calls of package syscall.
//     It may use other packages' constants and types. TestRawClonesUseNothingOfGo checks the calls and variables.
//   - Only the linker checks that a chain of such functions fits its stack, and the result differs
//     between builds. After a change, also link with -race and for arm64.
//   - Each stack lies in the Image, and is aligned to 16 bytes.
//   - The command's process is cloned from the init beforehand, and shares its memory while it waits
//     for the task. Each writes only its own part of the Image.
//
// A few lines of assembly for the clone, and the table in package seccomp, tie sandboxes to amd64 and arm64.
package rawclone
