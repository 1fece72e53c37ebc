// Package deploycmd has the commands that install and upgrade a cluster over SSH.
package deploycmd
