// Package nodecmd has the commands that run a node on this machine or read its files. Most
// need Linux.
package nodecmd
