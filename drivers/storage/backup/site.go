package backup

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Format is the version of what this package writes.
const Format = 1

// StateRepository is the repository of the cluster's state and keys.
const StateRepository = "state"

const (
	markerName    = "steppe-backup.json"
	ownerName     = "owner"
	runsPrefix    = "runs/"
	volumesPrefix = "volumes/"
)

// Errors of Create and OpenSite.
var (
	ErrWrongKey  = errors.New("the key is not the one of these backups")
	ErrNoBackups = errors.New("there are no backups at this address")
	ErrExists    = errors.New("there are backups at this address already")
)

// VolumeRepository returns the name of a volume's repository.
func VolumeRepository(volumeID string) string { return volumesPrefix + volumeID }

// marker is the object that identifies a store as a backup destination. It is the only object that is not encrypted.
type marker struct {
	Format   int
	KeyCheck string
}

func markerOf(k Key) marker {
	check := k.sum([]byte("key check"))
	return marker{Format: Format, KeyCheck: hex.EncodeToString(check[:])}
}

// Owner is the cluster that may write and prune the backups at a destination. Since is in unix nanoseconds.
type Owner struct {
	ClusterID, Name string
	Since           int64
	// Floating is the cluster's floating address, if it has one.
	Floating string `json:",omitempty"`
}

// Run is one backup of a cluster. Times are unix nanoseconds.
type Run struct {
	// ID comes from NewID.
	ID             string
	ClusterID      string
	Started, Ended int64
	// State is the id of a backup in StateRepository.
	State   string
	Volumes []RunVolume
	// Unfinished is set until the run has dealt with every volume.
	Unfinished bool       `json:",omitempty"`
	Images     []RunImage `json:",omitempty"`
	// Partial is true if the run was to save only some volumes. Older versions leave it out, so read it with IsPartial.
	Partial *bool `json:",omitempty"`
}

// clockSlack is how far the clock of a volume's node may be behind that of the leader.
const clockSlack = 10 * time.Second

// IsOlder reports whether the run names a backup of a volume that is from before the run began.
func (r *Run) IsOlder(v RunVolume) bool {
	return v.BackupID != "" && (v.Earlier || v.At < r.Started-int64(clockSlack))
}

// IsPartial reports whether the run was made for a release or after a failure, and was not meant to save all volumes.
func (r *Run) IsPartial() bool {
	if r.Partial != nil {
		return *r.Partial
	}
	return slices.ContainsFunc(r.Volumes, func(v RunVolume) bool { return v.Problem == "" && r.IsOlder(v) })
}

// RunVolume is the entry for one volume in a backup run.
type RunVolume struct {
	ID, Namespace, Name        string
	NodeID, NodeName, HostPath string
	// BackupID names a backup in the volume's repository; "" if the run has none. At is the instant of its data.
	BackupID            string
	At                  int64
	Files, Size, Stored int64
	Problem             string `json:",omitempty"`
	// Earlier is set if the run did not save the volume, and names the backup of an earlier run.
	Earlier bool `json:",omitempty"`
	// Set is the same for volumes that were saved at the same point in time. Paused is how long their tasks were paused for that.
	Set    string        `json:",omitempty"`
	Paused time.Duration `json:",omitempty"`
	// Base is set if a log continues the backup.
	Base *Base `json:",omitempty"`
}

// Base says from where a database's log continues a backup, and in which of its directories the server's data is.
type Base struct {
	LogID    string
	Position uint64
	Dir      string
}

const idLayout = "20060102T150405Z"

// NewID returns the id of a run or backup that begins at t. Ids sort by time.
func NewID(t time.Time) string {
	return fmt.Sprintf("%s-%08x", t.UTC().Format(idLayout), t.Nanosecond())
}

// TimeOf is the inverse of NewID. It reports whether id is valid.
func TimeOf(id string) (time.Time, bool) {
	second, fraction, _ := strings.Cut(id, "-")
	t, err := time.Parse(idLayout, second)
	if err != nil {
		return time.Time{}, false
	}
	nanoseconds, err := strconv.ParseUint(fraction, 16, 32)
	t = t.Add(time.Duration(nanoseconds))
	return t, err == nil && NewID(t) == id
}

// listIDs returns the sorted ids of the objects below a prefix. It leaves out what interrupted writes have left.
func listIDs(ctx context.Context, s Store, prefix string) ([]string, error) {
	objects, err := s.List(ctx, prefix)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, o := range objects {
		id := strings.TrimPrefix(o.Name, prefix)
		if _, ok := TimeOf(id); ok {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, nil
}

// Site holds all backups at one address: a bucket prefix or a directory. Its methods may be called concurrently.
type Site struct {
	store Store
	key   Key
}

// Create initializes an empty store as a backup destination (a Site).
func Create(ctx context.Context, s Store, k Key) (*Site, error) {
	_, err := s.Get(ctx, markerName, 0, -1)
	if err == nil {
		return nil, ErrExists
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	objects, err := sample(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, o := range objects {
		if o.Name != markerName+".new" { // left by a Create that was interrupted
			return nil, fmt.Errorf("the address has other files, such as %q; name an empty directory or a new prefix", o.Name)
		}
	}
	text, err := json.Marshal(markerOf(k))
	if err != nil {
		return nil, err
	}
	if err := s.Put(ctx, markerName, append(text, '\n')); err != nil {
		return nil, err
	}
	return OpenSite(ctx, s, k) // verifies that the new site can be read back
}

// Probe checks whether a store has been initialized as a backup destination. It needs no encryption key.
func Probe(ctx context.Context, s Store) error {
	_, err := readMarker(ctx, s)
	return err
}

func readMarker(ctx context.Context, s Store) ([]byte, error) {
	text, err := s.Get(ctx, markerName, 0, -1)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: it lacks the file %s; check the address, and that its disk is mounted", ErrNoBackups, markerName)
	}
	return text, err
}

// OpenSite opens an existing backup destination. It writes nothing.
func OpenSite(ctx context.Context, s Store, k Key) (*Site, error) {
	text, err := readMarker(ctx, s)
	if err != nil {
		return nil, err
	}
	var m marker
	malformed := json.Unmarshal(text, &m)
	if m.Format > Format {
		return nil, fmt.Errorf("these backups have format %d, and this version of Steppe reads format %d; use a newer one", m.Format, Format)
	}
	site := &Site{store: s, key: k}
	if m == markerOf(k) {
		return site, nil
	}
	// Try the key on the owner object too, so that a damaged marker does not make the site unusable.
	err = site.sealer().getJSON(ctx, s, ownerName, &Owner{})
	switch {
	case err == nil:
		return site, nil
	case !errors.Is(err, ErrDamaged) && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case malformed != nil:
		return nil, fmt.Errorf("the file %s is %w, and the key opens nothing else", markerName, ErrDamaged)
	}
	return nil, ErrWrongKey
}

func (s *Site) sealer() *sealer { return newSealer(s.key.For("site")) }

// Claim records which cluster may write and prune the backups at this destination.
func (s *Site) Claim(ctx context.Context, owner Owner) error {
	_, err := s.sealer().putJSON(ctx, s.store, ownerName, owner)
	return err
}

// Owner returns the cluster that may write to this backup destination, or the zero Owner if none has claimed it.
func (s *Site) Owner(ctx context.Context) (Owner, error) {
	var owner Owner
	err := s.sealer().getJSON(ctx, s.store, ownerName, &owner)
	if errors.Is(err, fs.ErrNotExist) {
		return Owner{}, nil
	}
	return owner, err
}

// PutRun stores or replaces the record of a run.
func (s *Site) PutRun(ctx context.Context, run *Run) error {
	if _, ok := TimeOf(run.ID); !ok {
		return fmt.Errorf("%q is not the id of a run", run.ID)
	}
	_, err := s.sealer().putJSON(ctx, s.store, runsPrefix+run.ID, run)
	return err
}

// Runs returns the backup runs, oldest first. If some of their records are damaged, it returns the others together with an
// error that matches ErrDamaged. Such a partial list may be used for a restore, but not to decide what to prune.
func (s *Site) Runs(ctx context.Context) ([]*Run, error) {
	return getAll[Run](ctx, s.store, s.sealer(), runsPrefix)
}

// RunIDs returns the sorted IDs of the backup runs, without reading their records.
func (s *Site) RunIDs(ctx context.Context) ([]string, error) {
	return listIDs(ctx, s.store, runsPrefix)
}

// getAll reads the objects below a prefix that are named by ids. It goes on after damage, and skips what is deleted
// meanwhile.
func getAll[T any](ctx context.Context, store Store, s *sealer, prefix string) ([]*T, error) {
	ids, err := listIDs(ctx, store, prefix)
	if err != nil {
		return nil, err
	}
	var values []*T
	var damage error
	for _, id := range ids {
		value := new(T)
		err := s.getJSON(ctx, store, prefix+id, value)
		switch {
		case err == nil:
			values = append(values, value)
		case errors.Is(err, ErrDamaged):
			damage = errors.Join(damage, err)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	return values, damage
}

// DeleteRun removes the record of a run. Its backups stay until their repositories are pruned.
func (s *Site) DeleteRun(ctx context.Context, id string) error {
	return Sub(s.store, runsPrefix).Delete(ctx, id)
}

// Repository returns a repository, which need not exist yet.
func (s *Site) Repository(name string) *Repository {
	return NewRepository(Sub(s.store, name), s.KeyOf(name))
}

// StoreOf returns a repository's store for one operation of a node. It refuses to replace or delete objects, so that
// whoever takes over a node cannot destroy the backups of its volumes.
func (s *Site) StoreOf(name string) Store { return &appendOnly{Store: Sub(s.store, name)} }

// KeyOf returns the key of a repository.
func (s *Site) KeyOf(name string) Key { return s.key.For(name) }

// Repositories returns the sorted names of the repositories that have objects.
func (s *Site) Repositories(ctx context.Context) ([]string, error) {
	var names []string
	state, err := s.store.List(ctx, StateRepository+"/")
	if err != nil {
		return nil, err
	}
	if len(state) > 0 {
		names = append(names, StateRepository)
	}
	objects, err := s.store.List(ctx, volumesPrefix)
	if err != nil {
		return nil, err
	}
	for _, o := range objects {
		id, _, ok := strings.Cut(strings.TrimPrefix(o.Name, volumesPrefix), "/")
		if ok && checkName(id) == nil {
			names = append(names, VolumeRepository(id))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
