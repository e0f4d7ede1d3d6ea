package msg

import (
	"errors"
	"io"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// What containers have written outside of their volumes. In each stream, an empty part ends the archive. The receiver may then
// send a second request, to say that it has stored the files.
var (
	AppWritten = rpc.Method[IDQuery, apps.Written]{Name: "App.Written", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	// AppWrittenExport needs what the export of a volume does.
	AppWrittenExport = rpc.StreamMethod[WrittenExportRequest, DiskPart]{Name: "App.WrittenExport", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}

	// WrittenFind lists the layers whose files a starting task takes, in that order. CodeConflict means that one is still in use.
	WrittenFind = rpc.Method[WrittenRequest, apps.Written]{Name: "Written.Find", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	// WrittenInherit is like WrittenFind, but lists the layers of the instance's predecessors. Each path takes the first that has it.
	WrittenInherit = rpc.Method[WrittenRequest, apps.Written]{Name: "Written.Inherit", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	WrittenFetch   = rpc.StreamMethod[WrittenRequest, DiskPart]{Name: "Written.Fetch", Inside: true, Needs: rpc.NodeOnly}
	// WrittenOrphans returns those of a node's layers whose job has been erased.
	WrittenOrphans = rpc.Method[KeptLayers, KeptLayers]{Name: "Written.Orphans", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}

	ClientWritten     = rpc.Method[LayersRequest, apps.Written]{Name: "ClientWritten.List", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	ClientWrittenRead = rpc.StreamMethod[LayersRequest, DiskPart]{Name: "ClientWritten.Read", Inside: true, Needs: rpc.ServerOnly}
)

// WrittenExportRequest asks for the files of one of an app's layers: those in Path, or all.
type WrittenExportRequest struct {
	WriteOptions
	Name, ID, Path string
}

// WrittenRequest asks on behalf of a starting task for the files in Path, which is that of a shared volume, or "/".
type WrittenRequest struct {
	NodeProof
	AllocID, Task, Path string
	// Paths are those that WrittenInherit is to fill.
	Paths []string
	// Patient is set while Path is empty. The task then waits for each node that should answer.
	Patient bool
	// FromNode and ID name the layer to fetch. Left is as in apps.Layer.
	FromNode, ID string
	Left         []string
	Choice
}

// Choice narrows what a task takes of a whole layer.
type Choice struct {
	// Except has the paths for which it has volumes. If Only has paths, it takes no others.
	Except, Only []string
}

// KeptLayers lists layers in a node's trash.
type KeptLayers struct {
	NodeProof
	Layers []KeptLayer
	// Superseded has, in the answer, the IDs of the layers whose anonymous volumes no instance will take any more.
	Superseded []string
}

// KeptLayer names a layer and its job, as apps.Layer does.
type KeptLayer struct {
	ID, Namespace, JobID string
	JobIndex             uint64
	// Instance and AllocID are set if it has anonymous volumes.
	Instance, AllocID string
}

// LayersRequest selects layers of a node.
type LayersRequest struct {
	NodeID, Namespace, NamespaceID string
	Jobs                           []string
	// ID and Path say what to read. In a list, Path has each layer count just that folder, and all of it. Left is as in apps.Layer.
	ID, Path string
	Left     []string
	// Ended leaves the running containers out of a list.
	Ended bool
	// ForTask has an archive followed by a JSON list of the paths that were deleted.
	ForTask bool
	Choice
}

// ArchiveReader reads the parts of one of these streams up to the empty one. A stream that ends before it is broken.
func ArchiveReader(next func() (*DiskPart, error)) io.Reader {
	whole := false
	return &PartReader{Next: func() ([]byte, error) {
		if whole {
			return nil, io.EOF
		}
		part, err := next()
		if errors.Is(err, io.EOF) {
			return nil, model.Errorf(model.CodeUnavailable, "the transfer has broken off")
		}
		if err != nil {
			return nil, err
		}
		whole = len(part.Data) == 0
		return part.Data, nil
	}}
}
