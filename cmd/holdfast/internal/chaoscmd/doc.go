// Package chaoscmd has the commands of the chaos tester, and the demo. They need Linux.
package chaoscmd
