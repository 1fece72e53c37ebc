//go:build !clientonly

package main

import (
	"holdfast/chaos/fault/launch"
	"holdfast/node"
	"holdfast/sandbox"
)

// runIfChild runs first in main. It does not return in a re-executed child.
func runIfChild() {
	node.RunIfAgent()
	sandbox.RunIfChild()
	launch.RunIfChild()
}

func supportedLevel() int { return node.FeatureLevel() }
