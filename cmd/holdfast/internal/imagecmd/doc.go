// Package imagecmd has the commands that import, build and list images.
package imagecmd
