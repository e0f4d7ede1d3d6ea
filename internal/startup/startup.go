// Package startup lets a short command end before the first garbage collection. Only package main imports it.
//
// Go runs its first garbage collection at 4 MB, about what the binary's packages allocate during initialization, so tuning the
// collector in main would be too late. This package must import only the standard library, so that it is initialized early.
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
