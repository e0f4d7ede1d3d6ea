package noderelay

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/claims"
)

const (
	archivePartBytes = 256 << 10
	// maxImportSilence is how long an import may receive no data before it is aborted. A stalled import would block the volume's backups.
	maxImportSilence = 10 * time.Minute
)

type archiveStream = rpc.Stream[msg.ArchiveAnswer, msg.ArchivePart]

// beginArchive checks the first message of an export or import, and opens the operation on the volume's node.
func (t *Routes) beginArchive(ctx context.Context, down *archiveStream, op string) (*msg.CopyConn, *model.HostVolume, error) {
	r, err := down.Recv()
	if err != nil {
		return nil, nil, err
	}
	snap := t.cfg.Store.Snapshot()
	v := snap.Volume(r.ID)
	if v == nil || v.Namespace != r.RequestNamespace() {
		return nil, nil, model.Errorf(model.CodeNotFound, "volume not found")
	}
	node := snap.Node(v.NodeID)
	if err := checkArchiveAccess(rpc.PrincipalOf(ctx), v, op); err != nil {
		return nil, nil, err
	}
	switch {
	case r.Strip < 0:
		err = model.Errorf(model.CodeInvalid, "the number of elements to strip must not be negative")
	case v.State != model.VolumeReady:
		err = model.Errorf(model.CodeConflict, "volume %q is being deleted", v.Name)
	case claims.InTransit(v):
		err = model.Errorf(model.CodeConflict, "volume %q is %s; try again when that has ended", v.Name, v.Closed)
	case node == nil || node.Status != model.NodeStatusReady:
		err = model.Errorf(model.CodeConflict, "volume %q is on node %s, which is down", v.Name, v.NodeName)
	case op == msg.CopyImport && node.HostVolumes[v.Name] != nil && node.HostVolumes[v.Name].ReadOnly:
		err = model.Errorf(model.CodeConflict, "the configuration of node %s makes volume %q read-only", v.NodeName, v.Name)
	case op == msg.CopyImport:
		err = snap.BackupConfig().CheckOwnsVolumes()
	}
	if err != nil {
		return nil, nil, err
	}
	conn, err := msg.OpenCopy(ctx, t.cfg.Server.Node(v.NodeID), &msg.CopyStart{NodeID: v.NodeID, Op: op, Volume: *v, Strip: r.Strip})
	return conn, v, err
}

// checkArchiveAccess requires the permissions that a job would need to mount the volume. An import that changes more than such
// a job could also requires the permission to create or register the volume.
func checkArchiveAccess(who *acl.Principal, v *model.HostVolume, op string) error {
	if who.Management {
		return nil
	}
	if op == msg.CopyExport {
		return rpc.Can(acl.HostVolume, acl.MountReadOnly, acl.MountReadWrite).Check(who, v.Name)
	}
	if err := rpc.Can(acl.HostVolume, acl.MountReadWrite).Check(who, v.Name); err != nil {
		return err
	}
	writable := len(v.RequestedCapabilities) == 0 || slices.ContainsFunc(v.RequestedCapabilities, func(c *model.HostVolumeCapability) bool {
		return !strings.HasSuffix(c.AccessMode, "reader-only")
	})
	switch {
	case v.PluginID == "": // the import replaces the directory itself, at a path the operator chose
		return rpc.Can(acl.Namespace, acl.HostVolumeRegister).Check(who, v.Namespace)
	case !writable:
		return rpc.Can(acl.Namespace, acl.HostVolumeCreate).Check(who, v.Namespace)
	}
	return nil
}

func (t *Routes) exportVolume(ctx context.Context, down *archiveStream) error {
	conn, _, err := t.beginArchive(ctx, down, msg.CopyExport)
	if err != nil {
		return err
	}
	defer conn.Close()
	for {
		part := make([]byte, archivePartBytes) // a new buffer each time: in-process messages are not copied
		n, err := conn.Read(part)
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = down.Send(&msg.ArchiveAnswer{Data: part[:n]})
		}
		if err != nil {
			return err
		}
	}
	result, err := conn.Result()
	if err != nil {
		return err
	}
	return down.Send(&msg.ArchiveAnswer{Result: result})
}

func (t *Routes) importVolume(ctx context.Context, down *archiveStream) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	began := time.Now()
	conn, v, err := t.beginArchive(ctx, down, msg.CopyImport)
	if err != nil {
		return err
	}
	defer conn.Close()
	// This goroutine may be blocked in Recv until the handler has returned, so the handler cannot wait for it.
	go feedArchive(down, conn, cancel)
	result, err := conn.Result()
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if now := t.cfg.Store.Snapshot().Volume(v.ID); now == nil || now.NodeID != v.NodeID || now.Epoch != v.Epoch {
		return model.Errorf(model.CodeConflict, "volume %q was moved or deleted during the import; import it again", v.Name)
	}
	op, err := t.cfg.Imported(ctx, v, began)
	if err != nil {
		return model.Errorf(model.CodeOf(err), "the data is imported, but its services cannot be watched: %w", err)
	}
	return down.Send(&msg.ArchiveAnswer{Result: result, Operation: op})
}

// feedArchive forwards an uploaded archive to the node. It tells the node that the archive is complete only if the caller has marked its end.
func feedArchive(down *archiveStream, conn *msg.CopyConn, cancel context.CancelCauseFunc) {
	for {
		silence := time.AfterFunc(maxImportSilence, func() {
			cancel(model.Errorf(model.CodeInvalid, "nothing of the archive has arrived for %s", maxImportSilence))
		})
		part, err := down.Recv()
		silence.Stop()
		if err != nil {
			cancel(model.Errorf(model.CodeInvalid, "the upload of the archive ended early: %v", err))
			return
		}
		if conn.Send(&msg.CopyMessage{Data: part.Data, End: part.End}) != nil || part.End {
			return // the handler gets the reason from the node
		}
	}
}
