// Package startup lets a short command end before the first garbage collection. Only package main imports it.
//
// Go first collects at 4 MB, which is about what the binary's packages allocate as they initialize. So the setting
// cannot wait for main. Go initializes a package soon after its imports, so this one must keep to the standard library.
package startup

import (
	"os"
	"runtime"
	"runtime/debug"
	"strings"
)

// commandGCPercent moves the first collection to 8 MB.
const commandGCPercent = 200

func init() {
	// For the agent and its helper programs, memory matters more than a few milliseconds.
	if len(os.Args) > 1 && (os.Args[1] == "agent" || strings.HasPrefix(os.Args[1], "__")) {
		return
	}
	runtime.MemProfileRate = 0 // only agents serve profiles
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(commandGCPercent)
	}
}
