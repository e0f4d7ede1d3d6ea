//go:build linux

// Package skipinit spares a process the initialization of large packages that it never uses. Import it for its effect.
//
// Every process runs the init functions of the whole binary. Those of the jsonschema library alone are more than half
// of its start time, which the first task of an idle driver waits for. Others compile regular expressions and read
// descriptors, which then stay in memory. Go has no way to initialize a package lazily, so this package marks them as
// initialized already. They must not be used in such a process; internal/tools/deptest checks the imports.
//
// Go initializes a package as soon as its imports are ready. This one has to come before the
// others, so it must not import more than it does.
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

// Only commands that convert files use these.
var (
	//go:linkname jsonschema github.com/santhosh-tekuri/jsonschema/v6..inittask
	jsonschema initTask
	//go:linkname reference github.com/distribution/reference..inittask
	reference initTask
	//go:linkname compose github.com/steppe-project/steppe/api/convert/compose..inittask
	compose initTask
	//go:linkname kubernetes github.com/steppe-project/steppe/api/convert/kubernetes..inittask
	kubernetes initTask
)

// Libraries import these for what Steppe never calls: comparing syntax trees in tests, and building descriptors at run time.
var (
	//go:linkname cmp github.com/google/go-cmp/cmp..inittask
	cmp initTask
	//go:linkname protodesc google.golang.org/protobuf/reflect/protodesc..inittask
	protodesc initTask
)

// The network plugin and its tunnel, which run on every node all the time, do without these too.
var (
	//go:linkname convert github.com/steppe-project/steppe/api/convert..inittask
	convert initTask
	//go:linkname csi github.com/container-storage-interface/spec/lib/go/csi..inittask
	csi initTask
	//go:linkname procfs github.com/prometheus/procfs..inittask
	procfs initTask
	//go:linkname digest github.com/opencontainers/go-digest..inittask
	digest initTask
	//go:linkname image github.com/steppe-project/steppe/drivers/container/image..inittask
	image initTask
	//go:linkname container github.com/steppe-project/steppe/drivers/container..inittask
	container initTask
	//go:linkname artifact github.com/steppe-project/steppe/agent/client/artifact..inittask
	artifact initTask
	//go:linkname admit github.com/steppe-project/steppe/agent/server/admit..inittask
	admit initTask
	//go:linkname alloc github.com/steppe-project/steppe/command/alloc..inittask
	alloc initTask
	//go:linkname job github.com/steppe-project/steppe/command/job..inittask
	job initTask
	//go:linkname ctyYAML github.com/zclconf/go-cty-yaml..inittask
	ctyYAML initTask
	//go:linkname xz github.com/ulikunitz/xz..inittask
	xz initTask
)

// Only agents and the command line reach buckets. This compiles 18 regular expressions, which takes 280 kB.
//
//go:linkname s3utils github.com/minio/minio-go/v7/pkg/s3utils..inittask
var s3utils initTask

func init() {
	if len(os.Args) > 1 && strings.HasPrefix(os.Args[1], "__") {
		skip(&s3utils)
	}
	if len(os.Args) < 2 || !convertsNothing(os.Args[1]) {
		return
	}
	skip(&jsonschema, &reference, &compose, &cmp, &protodesc)
	if os.Args[1] != "agent" {
		skip(&kubernetes)
	}
	if os.Args[1] == "__network" || os.Args[1] == "__tunnel" {
		skip(&convert, &csi, &procfs, &digest, &image, &container, &artifact, &admit, &alloc, &job, &ctyYAML, &xz)
	}
}

func skip(tasks ...*initTask) {
	for _, t := range tasks {
		if t.state == pending {
			t.state = done
		}
	}
}

// convertsNothing reports whether the first argument starts top, an agent, one of its helper programs, or
// libcontainer's init. The helper for uploads does convert files.
func convertsNothing(command string) bool {
	if command == "__apply" {
		return false
	}
	return command == "agent" || command == "top" || strings.HasPrefix(command, "__") || os.Getenv("_LIBCONTAINER_INITPIPE") != ""
}
