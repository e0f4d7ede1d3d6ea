package backups

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// credentials are the content of backup.Config.Sealed.
type credentials struct {
	Key    string
	Access backup.Access
}

func (h *Handlers) seal(ctx context.Context, c credentials) (string, error) {
	plain, err := json.Marshal(c)
	if err != nil {
		return "", err
	}
	return h.cfg.Secrets.SealBackup(ctx, string(plain))
}

func (h *Handlers) unseal(ctx context.Context, c *backup.Config) (out credentials, err error) {
	plain, err := h.cfg.Secrets.OpenBackup(ctx, c.Sealed)
	if err != nil {
		return out, err
	}
	return out, json.Unmarshal([]byte(plain), &out)
}

// site is an opened backup destination. Its connection, if it has one, closes when the context that opened it ends.
type site struct {
	*engine.Site
	at backup.Destination
}

// open opens the configured backup destination until ctx ends.
func (h *Handlers) open(ctx context.Context, c *backup.Config) (*site, error) {
	secret, err := h.unseal(ctx, c)
	if err != nil {
		return nil, err
	}
	return h.openWith(ctx, c.Destination, secret, engine.OpenSite)
}

// openToRead opens the backup destination like open, but for reading. Reads normally record any damage that they find at the
// destination. Those writes are discarded unless this cluster may write there.
func (h *Handlers) openToRead(ctx context.Context, c *backup.Config) (*site, error) {
	s, err := h.open(ctx, c)
	if err != nil || h.mayWrite(ctx, s, c) == nil {
		return s, err
	}
	return h.openReadOnly(ctx, c)
}

// openReadOnly opens the backup destination like open, and discards all writes.
func (h *Handlers) openReadOnly(ctx context.Context, c *backup.Config) (*site, error) {
	secret, err := h.unseal(ctx, c)
	if err != nil {
		return nil, err
	}
	return h.openWith(ctx, c.Destination, secret, func(ctx context.Context, store engine.Store, key engine.Key) (*engine.Site, error) {
		return engine.OpenSite(ctx, withoutWrites{store}, key)
	})
}

type withoutWrites struct{ engine.Store }

// Put implements engine.Store.
func (withoutWrites) Put(context.Context, string, []byte) error { return nil }

// Delete implements engine.Store.
func (withoutWrites) Delete(context.Context, string) error { return nil }

func (h *Handlers) openWith(ctx context.Context, at backup.Destination, secret credentials,
	how func(context.Context, engine.Store, engine.Key) (*engine.Site, error),
) (*site, error) {
	key, err := engine.ParseKey(secret.Key)
	if err != nil {
		return nil, err
	}
	store, err := h.store(ctx, at, secret.Access)
	if err != nil {
		return nil, err
	}
	opened, err := how(ctx, store, key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", at, err)
	}
	return &site{Site: opened, at: at}, nil
}

func (h *Handlers) store(ctx context.Context, at backup.Destination, a backup.Access) (engine.Store, error) {
	if !at.IsDirectory() {
		return engine.Open(at.Address, engine.S3Options{
			Endpoint: a.Endpoint, Region: a.Region, CACert: a.CACert,
			AccessKeyID: a.AccessKeyID, SecretAccessKey: a.SecretAccessKey, SessionToken: a.SessionToken,
		})
	}
	m, err := h.machine(at.MachineID)
	if err != nil {
		m, err = h.machine(at.MachineName) // a repaired machine has a new ID; the key check catches a wrong match
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", at, err)
	}
	method := msg.ClientBackupDir
	if m.Meta.Server {
		method = msg.ServerBackupDir
	}
	stream, err := method.Open(ctx, h.cfg.Reach(m))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", at, plainly(m.Meta.Name, err))
	}
	conn := msg.NewCopyConn(stream)
	_ = conn.Send(&msg.CopyMessage{Start: &msg.CopyStart{NodeID: m.ID, Volume: model.HostVolume{HostPath: at.Address}}}) // a failure shows in Read
	return engine.Remote(directoryConn{conn, m.Meta.Name}), nil
}

// plainly returns the error of a call to a node, with the node's name if the connection is at fault.
func plainly(node string, err error) error { return cmp.Or(rpc.NodeFailure(node, err), err) }

// callNode asks a volume's node to create the volume. If the volume has no plugin, the node only checks its path.
func (h *Handlers) callNode(ctx context.Context, r *msg.ClientVolumeRequest) (*msg.VolumeResponse, error) {
	out, err := msg.ClientVolume.Call(ctx, h.cfg.Node(r.Volume.NodeID), r)
	return out, plainly(r.Volume.NodeName, err)
}

// checkPath asks a volume's node whether the volume's path exists.
func (h *Handlers) checkPath(ctx context.Context, v model.HostVolume) error {
	v.PluginID = ""
	_, err := h.callNode(ctx, &msg.ClientVolumeRequest{Volume: v})
	return err
}

// directoryConn is the stream to the machine that has the directory of the backups.
type directoryConn struct {
	*msg.CopyConn
	machine string
}

// Read implements io.Reader.
func (c directoryConn) Read(p []byte) (int, error) {
	n, err := c.CopyConn.Read(p)
	return n, plainly(c.machine, err)
}

// Close lets engine.Remote end a stream that does not answer.
func (c directoryConn) Close() error {
	c.CopyConn.Close()
	return nil
}

// machine finds a live agent by its name or the beginning of its ID.
func (h *Handlers) machine(text string) (gossip.Member, error) {
	alive := seq.Select(h.cfg.Members(), func(m gossip.Member) bool { return m.Status == gossip.StatusAlive })
	found := seq.Select(alive, func(m gossip.Member) bool { return m.Meta.Name == text })
	if len(found) == 0 && text != "" {
		found = seq.Select(alive, func(m gossip.Member) bool { return strings.HasPrefix(m.ID, text) })
	}
	switch len(found) {
	case 0:
		return gossip.Member{}, fmt.Errorf("no running agent is called %.128q", text)
	case 1:
		return found[0], nil
	}
	return gossip.Member{}, fmt.Errorf("%d agents match %.128q: give the ID of one", len(found), text)
}

// ServeDirectory answers msg.ServerBackupDir and msg.ClientBackupDir.
func ServeDirectory(ctx context.Context, stream *rpc.Stream[msg.CopyMessage, msg.CopyMessage]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if first.Start == nil || !strings.HasPrefix(first.Start.Volume.HostPath, "/") {
		return invalid("the request names no directory")
	}
	return engine.Serve(ctx, engine.Dir(first.Start.Volume.HostPath), msg.NewCopyConn(stream))
}

// displacedError reports that another cluster now writes to the backup destination.
type displacedError struct {
	at    backup.Destination
	owner engine.Owner
}

// Error implements error.
func (e *displacedError) Error() string {
	return fmt.Sprintf("another cluster (%s) took %s over on %s, so this one makes no backups. If that one has replaced this one, shut this one down. "+
		"Otherwise run steppe backup init -replace with a new address, or take it back with steppe backup set -take-over",
		e.owner.Name, e.at, day(e.owner.Since))
}

func day(at int64) string { return time.Unix(0, at).UTC().Format("2006-01-02 15:04:05 UTC") }

// clusterID returns the cluster's ID, or "" if the cluster was just bootstrapped and has none yet.
func (h *Handlers) clusterID() string {
	if m := h.cfg.Store.Snapshot().ClusterMetadata(); m != nil {
		return m.ClusterID
	}
	return ""
}

// claim makes this cluster the owner of a backup destination.
func (h *Handlers) claim(ctx context.Context, s *site) error {
	var servers []string
	for _, m := range h.cfg.Members() {
		if m.Meta.Server && m.Status == gossip.StatusAlive {
			servers = append(servers, m.Meta.Name+" at "+m.Addr)
		}
	}
	slices.Sort(servers)
	id := h.clusterID()
	name := fmt.Sprintf("%.8s, with the servers %s", id, strings.Join(servers, ", "))
	floating := h.cfg.Store.Snapshot().IngressSettings().Floating()
	return s.Claim(ctx, engine.Owner{ClusterID: id, Name: name, Since: h.cfg.Now().UnixNano(), Floating: floating})
}

// mayWrite returns an error unless this cluster may write to the address of c now.
func (h *Handlers) mayWrite(ctx context.Context, s *site, c *backup.Config) error {
	snap, now, err := h.configured(ctx)
	switch {
	case err != nil:
		return err
	case now.CreateIndex != c.CreateIndex:
		return errReplaced
	case snap.SchedulerConfig().RestoreHold:
		return errOnHold
	case now.Settings.Disabled:
		return errDisabled
	}
	owner, err := s.Owner(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", s.at, err)
	case owner.ClusterID == "":
		return fmt.Errorf("%s no longer names the cluster that writes to it: run steppe backup set -take-over", s.at)
	case owner.ClusterID != h.clusterID():
		return &displacedError{at: s.at, owner: owner}
	}
	return nil
}
