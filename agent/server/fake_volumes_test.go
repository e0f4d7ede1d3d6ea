package server_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing/fstest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// disk is the content of a database's volume. Copies and backups have the exported fields.
type disk struct {
	// Log has all commits, of which the last is the present data.
	Log      []commit
	Password string

	inode int64
	// files are those of a dump's restore, by name.
	files map[string]string
	// closed is set while apps are refused, and hasSlot while the log is kept for shipping.
	closed, hasSlot bool
	// follows is the slot of a standby. fork is where it was promoted. shutDown is set if a primary has ended in good order.
	follows  string
	fork     uint64
	shutDown bool
	// unreplicated is what its replica lacks.
	unreplicated []string
}

// commit has the rows of all databases of a server, by their names. It takes one page of the log.
type commit struct {
	At   int64
	Rows map[string]string
}

// segmentBytes is the size of a file of the log. A fake's log begins with the second, and stays within that.
const segmentBytes = 16 << 20

func newDisk() *disk { return &disk{inode: time.Now().UnixNano(), files: map[string]string{}} }

func (d *disk) rows() map[string]string {
	if d == nil || len(d.Log) == 0 {
		return map[string]string{}
	}
	return d.Log[len(d.Log)-1].Rows
}

func (d *disk) commit(change func(rows map[string]string)) {
	rows := maps.Clone(d.rows())
	change(rows)
	if !maps.Equal(rows, d.rows()) {
		d.Log = append(slices.Clip(d.Log), commit{time.Now().UnixNano(), rows})
	}
}

func (d *disk) position() uint64 { return uint64(segmentBytes + len(d.Log)*postgres.PageBytes) }

// segment returns the beginning of the log's file. The headers of its pages are zero.
func (d *disk) segment(size int) []byte {
	file := make([]byte, size)
	for i, c := range d.Log[:min(len(d.Log), size/postgres.PageBytes)] {
		text, _ := json.Marshal(c)
		copy(file[i*postgres.PageBytes+64:], text)
	}
	return file
}

// replay applies a shipped log, and returns the time that the data has reached.
func (d *disk) replay(ctx context.Context, store engine.Store, want *msg.CopyLog) (reached int64, err error) {
	key, _ := engine.KeyFrom(want.Key) // a wrong one reads nothing
	log := engine.NewLog(engine.Sub(store, engine.ServedLog), key)
	pieces, err := log.Pieces(ctx)
	for _, p := range pieces {
		data, err := log.Get(ctx, p, new(postgres.PieceHeader))
		if err != nil {
			return 0, err
		}
		for p.From <= d.position() && d.position() < p.To {
			var c commit
			page := data[d.position()-p.From:][:postgres.PageBytes]
			if err := json.Unmarshal(bytes.Trim(page, "\x00"), &c); err != nil || c.At > want.Until {
				return want.Until, err
			}
			d.Log = append(d.Log, c)
		}
		reached = min(p.Through, want.Until)
	}
	return reached, err
}

// copyTime is how long a node works on a volume's data, so that a fault can meet it at that.
const copyTime = 300 * time.Millisecond

// copy answers msg.ClientCopy. Backups go through the real repository.
func (m *fakeMachine) copy(ctx context.Context, stream *rpc.Stream[msg.CopyMessage, msg.CopyMessage]) error {
	first, err := stream.Recv()
	if err != nil || !wake.Sleep(ctx, copyTime) {
		return errors.Join(err, ctx.Err())
	}
	start, id, conn := first.Start, first.Start.Volume.ID, msg.NewCopyConn(stream)
	result := &msg.CopyResult{At: time.Now().UnixNano(), HostPath: start.Volume.HostPath}
	var present disk
	m.site.locked(func() { present = *cmp.Or(m.disks[id], newDisk()) })
	switch start.Op {
	case msg.CopyBackup, msg.CopyLocalBackup:
		err = m.backUp(ctx, conn, start, &present, result)
		if start.Op == msg.CopyLocalBackup && errors.Is(err, syscall.ENOSPC) {
			err = model.Errorf(model.CodeConflict, "%s: %w", errtext.NoRoomForCopy, err)
		}
	case msg.CopyRestore, msg.CopyLocalRestore:
		err = m.restore(ctx, conn, start, result)
	case msg.CopyLocalPrune:
		result.Kept, err = m.local().Prune(ctx, id, start.Keep, start.Resume)
	case msg.CopySend:
		err = json.NewEncoder(conn).Encode(present)
	case msg.CopyReceive:
		received := newDisk()
		if err = json.NewDecoder(conn).Decode(received); err == nil {
			m.site.locked(func() { m.standbys[id] = received })
		}
	case msg.CopyActivate:
		m.site.locked(func() { m.disks[id], m.standbys[id] = cmp.Or(m.standbys[id], m.disks[id]), nil })
	case msg.CopyImport:
		m.site.locked(func() { m.replace(id, m.disks[id]) })
		m.awaitReport(ctx)
	case msg.CopyRetire:
		m.site.locked(func() { delete(m.disks, id) })
	default:
		m.site.t.Errorf("the fake machine cannot %s a volume", start.Op)
	}
	if err != nil {
		return err
	}
	return conn.Send(&msg.CopyMessage{Result: result})
}

// local returns the machine's local copies.
func (m *fakeMachine) local() (l engine.Local) {
	m.site.locked(func() { l = engine.Local{Dir: filepath.Join(m.site.dir, m.Name), Limit: cmp.Or(m.localLimit, 1<<30)} })
	return l
}

func (m *fakeMachine) openRepository(ctx context.Context, conn *msg.CopyConn, start *msg.CopyStart) (engine.Store, *engine.Repository, error) {
	if start.Key == nil {
		repository, err := m.local().Open(ctx, cmp.Or(start.Source, start.Volume.ID))
		return nil, repository, err
	}
	store := engine.Remote(struct{ io.ReadWriter }{conn})
	key, _ := engine.KeyFrom(start.Key) // a wrong one reads nothing
	return store, engine.NewRepository(store, key), nil
}

func (m *fakeMachine) backUp(ctx context.Context, conn *msg.CopyConn, start *msg.CopyStart, d *disk, result *msg.CopyResult) error {
	dir := filepath.Join(m.site.dir, proposal.RandomID())
	content, _ := json.Marshal(d)
	if err := os.CopyFS(dir, fstest.MapFS{"disk": {Data: content}}); err != nil {
		return err
	}
	_, repository, err := m.openRepository(ctx, conn, start)
	if err != nil {
		return err
	}
	info, err := repository.SaveDir(ctx, dir)
	if err != nil {
		return err
	}
	result.BackupID, result.Files, result.Size = info.ID, info.Files, info.Size
	if start.Server != nil {
		result.LogEnd, result.Timeline = d.position(), 1
	}
	return nil
}

func (m *fakeMachine) restore(ctx context.Context, conn *msg.CopyConn, start *msg.CopyStart, result *msg.CopyResult) error {
	dir, restored := filepath.Join(m.site.dir, proposal.RandomID()), newDisk()
	store, repository, err := m.openRepository(ctx, conn, start)
	if err != nil {
		return err
	}
	if err := repository.Restore(ctx, start.BackupID, dir, nil); err != nil {
		return err
	}
	content, err := os.ReadFile(filepath.Join(dir, "disk"))
	if err == nil {
		err = json.Unmarshal(content, restored)
	}
	if err == nil && start.Log != nil {
		result.At, err = restored.replay(ctx, store, start.Log)
	}
	if err != nil {
		return err
	}
	if err := conn.AwaitConsent(); err != nil {
		return err
	}
	m.site.locked(func() { m.replace(start.Volume.ID, restored) })
	m.awaitReport(ctx)
	return nil
}

// replace gives a volume other data, and restarts its tasks. The caller has the lock.
func (m *fakeMachine) replace(volumeID string, data *disk) {
	maps.DeleteFunc(m.processes, func(_ string, p *fakeProcess) bool { return p.disk != nil && p.disk == m.disks[volumeID] })
	m.disks[volumeID] = data
	for _, c := range m.actors {
		c.restart("")
	}
}

// awaitReport waits as a node does after it has restarted the tasks of a volume.
func (m *fakeMachine) awaitReport(ctx context.Context) { wake.Sleep(ctx, copyTime) }
