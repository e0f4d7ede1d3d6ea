//go:build linux

// Package skipinit spares the agent and its helper processes the initialization of the jsonschema
// library. Import it for its effect.
//
// Only commands that read Compose files use that library, but it compiles all its metaschemas in an
// init function. That is more than half of the binary's start time, which the first task of an
// idle driver waits for, and 1.7 MB of allocations in every process. Go has no way to initialize a
// package lazily, so this package marks the library as initialized already. The library must not be
// used in such a process.
//
// Go initializes a package as soon as its imports are ready. This one has to come before the
// library, so it must not import more than it does.
package skipinit

import (
	"os"
	"strings"
	_ "unsafe" // for go:linkname
)

// initTask mirrors the head of the runtime's record of a package's initialization.
type initTask struct {
	state uint32
	_     uint32 // the number of init functions
}

// The states of an initTask.
const (
	pending = 0
	done    = 2
)

//go:linkname jsonschema github.com/santhosh-tekuri/jsonschema/v6..inittask
var jsonschema initTask

//go:linkname s3utils github.com/minio/minio-go/v7/pkg/s3utils..inittask
var s3utils initTask

func init() {
	// It compiles 18 regular expressions, which takes 280 kB. Only agents and the command line reach buckets.
	if len(os.Args) > 1 && strings.HasPrefix(os.Args[1], "__") && s3utils.state == pending {
		s3utils.state = done
	}
	if len(os.Args) > 1 && readsNoCompose(os.Args[1]) && jsonschema.state == pending {
		jsonschema.state = done
	}
}

// readsNoCompose reports whether the first argument starts an agent, one of its helper programs, or
// libcontainer's init. The helper for uploads does read Compose files.
func readsNoCompose(command string) bool {
	if command == "__apply" {
		return false
	}
	return command == "agent" || strings.HasPrefix(command, "__") || os.Getenv("_LIBCONTAINER_INITPIPE") != ""
}
