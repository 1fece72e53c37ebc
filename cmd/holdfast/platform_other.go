//go:build !linux

package main

func runIfChild() {}

func offerSSHProbe() {}

func supportedLevel() int { return 0 }
