package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

const (
	// maxBases is how many of the newest backups are tried as the base of an incremental backup.
	maxBases = 3
	// minLiveShare makes Save repack the blocks of a pack once less than a third of the pack is needed. So the newest backup
	// occupies at most three times its size, and repacking copies at most half as many bytes as have become obsolete.
	minLiveShare = 3
)

// Input is what Save reads.
type Input struct {
	// Live is the tree while tasks still write to it, or nil. Save reads it first, so that little is left to read from Quiet.
	Live tree.Source
	// Quiet returns a consistent view of the tree, and the time of that view. Save opens only the files that may have changed
	// since known. If Save has to start over, it calls Quiet again and no longer uses the earlier tree.
	Quiet func(known tree.Listing) (tree.Source, time.Time, error)
	// Online, if set, is read in place of the two.
	Online Online
	// Scratch is a directory with room for the list of files.
	Scratch  string
	Progress Progress
	// Yield, if set, is called before each block that is read from Live or Online, and may sleep. Quiet is read at full speed, because tasks
	// may be paused for it.
	Yield func()
}

// SaveDir backs up a directory that is not being written to. It needs write access to the parent directory.
func (r *Repository) SaveDir(ctx context.Context, dir string) (*Info, error) {
	return r.Save(ctx, Input{
		Quiet:   func(tree.Listing) (tree.Source, time.Time, error) { return tree.Dir(dir), time.Now(), nil },
		Scratch: filepath.Dir(dir),
	})
}

// Save makes an incremental backup. It stores the data that the newest backup lacks, and stores again any data whose pack file
// is missing, truncated or marked as damaged. If it fails, no backup is created, but the next Save reuses the packs that were
// already stored.
func (r *Repository) Save(ctx context.Context, in Input) (*Info, error) {
	info, err := r.save(ctx, in)
	if errors.Is(err, ErrDamaged) { // the damaged pack is marked now, so a retry avoids it
		return r.save(ctx, in)
	}
	return info, err
}

// saver is the state of one try of Save.
type saver struct {
	*Repository
	Input
	// sizes holds the sizes of the intact pack files, whose blocks may be reused.
	sizes map[string]int64
	packs *packWriter
	// parts maps each part of the previous backup's manifest to the pack file that holds it.
	parts    map[string]string
	large    *largeBlocks
	noted    notedBlocks
	expected int64 // the size of the previous backup
	reported int64
}

func (r *Repository) save(ctx context.Context, in Input) (*Info, error) {
	ids, err := listIDs(ctx, r.store, headsPrefix)
	if err != nil {
		return nil, err
	}
	sizes, err := packSizes(ctx, r.store)
	if err != nil {
		return nil, err
	}
	s := &saver{Repository: r, Input: in, sizes: sizes, packs: &packWriter{store: r.store, sealer: newSealer(r.key), sizes: sizes}}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		_ = s.packs.wait() // an upload is still running only if the save has already failed
	}()

	base, err := s.loadBase(ctx, ids)
	if err != nil {
		return nil, err
	}
	defer base.close()
	s.noted, err = s.loadNotes(ctx)
	if err != nil {
		return nil, err
	}
	workers, read := newWorkers(r.key), s.readQuiet
	if in.Online != nil {
		read = s.readOnline
	}
	final, at, err := read(ctx, base, workers)
	if err != nil {
		return nil, err
	}
	defer final.close()
	return s.publish(ctx, final, workers[0].sealer, Info{ID: nextID(ids), At: at.UnixNano()})
}

// readQuiet returns the manifest of the tree that Input.Quiet gives, and its time.
func (s *saver) readQuiet(ctx context.Context, base *spool, workers []*worker) (_ *spool, _ time.Time, err error) {
	if s.Live != nil {
		base, err = (&pass{saver: s, source: s.Live, live: true, base: base, idle: slices.Clone(workers)}).run(ctx)
		if err != nil {
			return nil, time.Time{}, err
		}
		defer base.close()
	}
	quiet, at, err := s.Quiet(base.listing)
	if err != nil {
		return nil, time.Time{}, err
	}
	final, err := (&pass{saver: s, source: quiet, base: base, idle: workers}).run(ctx)
	return final, at, err
}

// nextID returns an id that sorts last, even if the clock has been set back.
func nextID(ids []string) string {
	id := NewID(time.Now())
	if len(ids) > 0 && id <= ids[len(ids)-1] {
		last, _ := TimeOf(ids[len(ids)-1])
		return NewID(last.Add(time.Nanosecond))
	}
	return id
}

// loadBase returns the newest undamaged manifest, or an empty manifest if there is none.
func (s *saver) loadBase(ctx context.Context, ids []string) (*spool, error) {
	for try := 1; ; try++ {
		s.parts, s.large = map[string]string{}, newLargeBlocks()
		base, err := newSpool(s.Scratch)
		if err != nil || try > min(len(ids), maxBases) {
			return base, err
		}
		err = s.load(ctx, ids[len(ids)-try], base)
		if err == nil {
			return base, nil
		}
		base.close()
		if !errors.Is(err, ErrDamaged) {
			return nil, err
		}
	}
}

// load copies an earlier backup's manifest, leaving out the blocks whose pack files are missing or damaged. It clears the
// Version of the affected files, so that they are read again.
func (s *saver) load(ctx context.Context, id string, base *spool) error {
	h, err := s.head(ctx, id)
	if err != nil {
		return err
	}
	for pack, size := range h.Packs {
		if s.sizes[pack] != size {
			delete(s.sizes, pack)
		}
	}
	var current *tree.Entry
	for next, err := range s.records(ctx, h) {
		switch {
		case err != nil:
		case next.entry != nil && current == nil:
			current = next.entry
		case next.entry != nil:
			err = base.addEntry(current)
			current = next.entry
		case current == nil:
			err = ErrDamaged
		case s.sizes[next.block.pack.String()] == 0:
			current.Version = tree.Version{}
		default:
			s.large.add(next.block)
			err = base.addBlock(next.block)
		}
		if err != nil {
			return err
		}
	}
	if current == nil {
		return ErrDamaged
	}
	for _, part := range h.Manifest {
		if s.sizes[part.Pack] > 0 {
			s.parts[part.Block] = part.Pack
		}
	}
	s.expected = h.Size
	return errors.Join(base.addEntry(current), base.finish())
}

// publish stores the manifest and then the backup's top-level object (the head), which makes the backup exist.
func (s *saver) publish(ctx context.Context, final *spool, sealer *sealer, info Info) (*Info, error) {
	if err := s.packs.flush(ctx); err != nil {
		return nil, err
	}
	h := &head{Info: info, Packs: map[string]int64{}}
	if err := s.writeManifest(ctx, final, &manifestWriter{store: s.store, sealer: sealer, head: h, present: s.parts, sizes: s.sizes}); err != nil {
		return nil, err
	}
	if err := s.packs.flush(ctx); err != nil {
		return nil, err
	}
	// Check that all pack files still exist: another process may have pruned them meanwhile, or the store may have lost a confirmed write.
	present, err := packSizes(ctx, s.store)
	if err != nil {
		return nil, err
	}
	for pack := range h.Packs {
		h.Packs[pack] = s.sizes[pack]
		if present[pack] != s.sizes[pack] {
			return nil, fmt.Errorf("the object %s was deleted or %w during the backup; does anything else write to this address?", packsPrefix+pack, ErrDamaged)
		}
	}
	h.Stored += s.packs.stored
	size, err := sealer.putJSON(ctx, s.store, headsPrefix+h.ID, h)
	if err != nil {
		return nil, err
	}
	h.Stored += size
	return &h.Info, nil
}

func (s *saver) writeManifest(ctx context.Context, final *spool, w *manifestWriter) error {
	mostlyDead, err := s.mostlyDead(final)
	if err != nil {
		return err
	}
	reader := newPackReader(s.Repository)
	var damage Damage
	for e, err := range final.all {
		if err != nil {
			return err
		}
		w.head.count(e.Entry)
		if err := w.addEntry(ctx, e.Entry); err != nil {
			return err
		}
		for b, err := range final.blocksIn(e.from, e.to) {
			if err == nil && mostlyDead[b.pack] {
				err = s.move(ctx, reader, &b, mostlyDead, &damage)
			}
			if err == nil {
				err = w.addBlock(ctx, b)
			}
			if err != nil {
				return err
			}
			w.head.Packs[b.pack.String()] = 0
		}
	}
	if len(damage.Objects) > 0 {
		return errors.Join(&damage, s.mark(ctx, &damage))
	}
	return w.flush(ctx)
}

func (i *Info) count(e *tree.Entry) {
	if !e.IsDir() {
		i.Files++
	}
	if e.HasData() {
		i.Size += e.Size
	}
}

// mostlyDead returns the packs of which a manifest uses so little that they should be repacked.
func (s *saver) mostlyDead(final *spool) (map[packID]bool, error) {
	live := map[packID]int64{}
	for b, err := range final.blocksIn(0, final.blocks.size) {
		if err != nil {
			return nil, err
		}
		live[b.pack] += int64(b.length)
	}
	dead := map[packID]bool{}
	for pack, bytes := range live {
		dead[pack] = bytes*minLiveShare < s.sizes[pack.String()]
	}
	return dead, nil
}

// move copies a block into a new pack. It reads the block from the old pack, because unchanged files cannot be opened in the
// tree that Quiet returned.
func (s *saver) move(ctx context.Context, reader *packReader, b *block, mostlyDead map[packID]bool, damage *Damage) error {
	if moved, ok := s.large.find(b.id); ok && !mostlyDead[moved.pack] {
		moved.index = b.index
		*b = moved
		return nil
	}
	_, sealed, err := reader.read(ctx, *b)
	if isDamage(err) {
		damage.addPack(b.pack.String(), err)
		return nil
	}
	if err == nil {
		err = s.packs.add(ctx, b, sealed)
		s.large.add(*b)
	}
	return err
}
