package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type accessMode = csi.VolumeCapability_AccessMode_Mode

// state is the simulated storage system's data, which all processes of the plugin share.
type state struct {
	Volumes   map[string]*volume
	Snapshots map[string]*snapshot
	Nodes     map[string]*node
	// Serial makes ids and publish contexts unique.
	Serial int

	root   string
	locked *os.File
}

type node struct {
	Zone       string
	MaxVolumes int64
}

type volume struct {
	ID, Name string
	Capacity int64
	// NodeCapacity is the capacity that NodeExpandVolume has last seen.
	NodeCapacity             int64
	Zone                     string
	Context                  map[string]string
	FromSnapshot, FromVolume string
	Attachments              map[string]*attachment // by node
	// Staged and Published list the volume's mounts. An entry is added before mounting and removed after unmounting, so a
	// caller whose request got no response must still undo it.
	Staged, Published []*mount
}

type attachment struct {
	Mode     accessMode
	ReadOnly bool
	// Token is the value of the CSI publish context. It is unique to each attachment.
	Token string
}

type mount struct {
	Node, Path string
	Mode       accessMode
	ReadOnly   bool
	FSType     string
	Flags      []string
	// Device is the loop device of a published block volume.
	Device string
}

type snapshot struct {
	ID, Name, Source string
	Size             int64
	Time             time.Time
}

// lock reads the state, and keeps all other calls on all machines out until unlock.
func (p *plugin) lock(ctx context.Context) (*state, error) {
	f, err := os.Open(p.root)
	if err != nil {
		return nil, err
	}
	s := &state{Volumes: map[string]*volume{}, Snapshots: map[string]*snapshot{}, Nodes: map[string]*node{}, root: p.root, locked: f}
	// Check ctx after getting the lock: the caller may have died meanwhile, and its replacement may have made newer calls.
	if err := errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_EX), ctx.Err()); err != nil {
		s.unlock()
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(p.root, "state.json"))
	if err == nil {
		err = json.Unmarshal(text, s)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.unlock()
		return nil, err
	}
	return s, nil
}

func (s *state) unlock() { s.locked.Close() }

func (s *state) save() error {
	text, err := json.MarshalIndent(s, "", " ")
	if err != nil {
		return err
	}
	file := filepath.Join(s.root, "state.json")
	if err := os.WriteFile(file+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

func (s *state) newID(prefix string) string {
	s.Serial++
	return fmt.Sprintf("%s-%04d", prefix, s.Serial)
}

func (s *state) volume(id string) (*volume, error) {
	if s.Volumes[id] == nil {
		return nil, status.Errorf(codes.NotFound, "there is no volume %q", id)
	}
	return s.Volumes[id], nil
}

func (s *state) volumeDir(id string) string   { return filepath.Join(s.root, "volumes", id) }
func (s *state) snapshotDir(id string) string { return filepath.Join(s.root, "snapshots", id) }

func (s *state) isDown(node string) bool {
	_, err := os.Stat(filepath.Join(s.root, "down", node))
	return err == nil
}

// liveMounts returns the staged and published mounts of a volume on nodes that are not down.
func (s *state) liveMounts(v *volume) []*mount {
	return slices.DeleteFunc(slices.Concat(v.Published, v.Staged), func(m *mount) bool { return s.isDown(m.Node) })
}

func (v *volume) checkContext(got map[string]string) error {
	for key, value := range v.Context {
		if got[key] != value {
			return violate(codes.InvalidArgument, "the volume context has %s=%q, want %q", key, got[key], value)
		}
	}
	return nil
}

func (v *volume) message() *csi.Volume {
	out := &csi.Volume{VolumeId: v.ID, CapacityBytes: v.Capacity, VolumeContext: v.Context}
	if v.Zone != "" {
		out.AccessibleTopology = []*csi.Topology{{Segments: map[string]string{zoneKey: v.Zone}}}
	}
	if v.FromSnapshot != "" {
		source := &csi.VolumeContentSource_SnapshotSource{SnapshotId: v.FromSnapshot}
		out.ContentSource = &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{Snapshot: source}}
	}
	if v.FromVolume != "" {
		source := &csi.VolumeContentSource_VolumeSource{VolumeId: v.FromVolume}
		out.ContentSource = &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Volume{Volume: source}}
	}
	return out
}

func spansNodes(m accessMode) bool {
	return m == csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY ||
		m == csi.VolumeCapability_AccessMode_MULTI_NODE_SINGLE_WRITER ||
		m == csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
}

func onlyReads(m accessMode) bool {
	return m == csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY || m == csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY
}

// complete reports whether there is at least one capability, and each has an access type and an access mode.
func complete(all ...*csi.VolumeCapability) bool {
	return len(all) > 0 && !slices.ContainsFunc(all, func(c *csi.VolumeCapability) bool {
		return c.GetAccessType() == nil || c.GetAccessMode().GetMode() == csi.VolumeCapability_AccessMode_UNKNOWN
	})
}
