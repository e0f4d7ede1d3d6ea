package backup

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
)

// packOf returns the object that has the first block of a file.
func packOf(t *testing.T, r *Repository, id, path string) string {
	t.Helper()
	current := ""
	for next, err := range r.records(t.Context(), must(r.head(t.Context(), id))) {
		check(t, err)
		if next.entry != nil {
			current = next.entry.Path
		} else if current == path {
			return packsPrefix + next.block.pack.String()
		}
	}
	t.Fatalf("%s has no block", path)
	return ""
}

func TestDamageIsNamedAndHealed(t *testing.T) {
	for name, c := range map[string]struct {
		harm     func(m *memoryStore, pack, other string)
		files    []string
		readData bool // nothing else shows it
	}{
		"flipped": {func(m *memoryStore, pack, _ string) { m.flip(pack, 100) }, []string{"a"}, true},
		"swapped": {func(m *memoryStore, pack, other string) { m.objects[pack] = m.objects[other] }, []string{"a", "b"}, true},
		"cut":     {func(m *memoryStore, pack, _ string) { m.objects[pack] = m.objects[pack][:60_000] }, []string{"b"}, false},
		"missing": {func(m *memoryStore, pack, _ string) { delete(m.objects, pack) }, []string{"a", "b"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, store, l := t.Context(), newMemory(), newListed(t)
			r := NewRepository(store, NewKey())
			var id string
			for i, name := range []string{"a", "b", "c", "d"} {
				l.put(t, name, noise(byte(i), 50_000))
				if i%2 == 1 {
					id = l.save(t, r).ID
				}
			}
			pack := packOf(t, r, id, "a")
			c.harm(store, pack, packOf(t, r, id, "c"))
			wantDamage := func(err error) {
				t.Helper()
				wantError(t, err, pack, fmt.Sprintf("%q", c.files[0]))
				if d, ok := errors.AsType[*Damage](err); !ok || !slices.Equal(d.Files, c.files) || len(d.Objects) != 1 {
					t.Errorf("got %v", err)
				}
			}
			into, before := t.TempDir(), len(store.objects)
			wantDamage(r.Restore(ctx, id, into, nil))
			if !bytes.Equal(must(os.ReadFile(filepath.Join(into, "d"))), noise(3, 50_000)) || len(store.objects) != before {
				t.Error("a restore saves the rest, and writes nothing")
			}
			readOnly := store.clone()
			readOnly.crashAt(0)
			_, err := NewRepository(readOnly, r.key).Extract(ctx, id, t.TempDir(), RestoreOptions{MarkDamage: true})
			wantDamage(err)
			if c.readData {
				wantDamage(r.Verify(ctx, id, true))
			}
			healed := l.save(t, r).ID
			if !slices.Equal(l.opened, []string{"a", "b"}) {
				t.Errorf("the next backup read %q", l.opened)
			}
			check(t, r.Verify(ctx, healed, true))
			wantDamage(r.Verify(ctx, id, false))
			must(r.Prune(ctx, []string{healed}))
			check(t, r.Verify(ctx, healed, true))
			if marks := store.names(damagedPrefix); len(marks) > 0 {
				t.Errorf("%q is left", marks)
			}
		})
	}
}

func TestALostPartOfTheManifest(t *testing.T) {
	ctx, store, l := t.Context(), newMemory(), newListed(t)
	r := NewRepository(store, NewKey())
	// Large attributes fill the parts with few entries. The part that is lost has the directory of the last file.
	filler := []tree.Xattr{{Name: "unknown.filler", Value: make([]byte, 60_000)}}
	for i := range 50 {
		l.entries = append(l.entries, &tree.Entry{Path: fmt.Sprintf("d%02d", i), Mode: tree.TypeDir | 0o755})
		l.put(t, fmt.Sprintf("d%02d/file", i), []byte("data"))
		l.entries[len(l.entries)-2].Xattrs = filler
	}
	id := l.save(t, r).ID
	parts := must(r.head(ctx, id)).Manifest
	store.flip(packsPrefix+parts[1].Pack, 20)
	wantError(t, r.Verify(ctx, id, false), parts[1].Pack, `list of files is lost, beginning after "d17"`)
	into := t.TempDir()
	wantError(t, r.Restore(ctx, id, into, nil), parts[1].Pack)
	for _, name := range []string{"d00/file", "d35/file", "d49/file"} {
		if data, err := os.ReadFile(filepath.Join(into, name)); string(data) != "data" {
			t.Errorf("%s: %v", name, err)
		}
	}
	check(t, r.Verify(ctx, l.save(t, r).ID, true))
}

func TestAWrongKeyOpensAndDeletesNothing(t *testing.T) {
	ctx, store, l, key := t.Context(), newMemory(), newListed(t), NewKey()
	l.put(t, "name-of-a-file", bytes.Repeat([]byte("content"), 2))
	id := l.save(t, NewRepository(store, key.For("volumes/a"))).ID
	before := len(store.objects)
	other := NewRepository(store, key.For("volumes/b"))
	wantError(t, other.Restore(ctx, id, t.TempDir(), nil), id+" is damaged")
	_, err := other.Prune(ctx, []string{id})
	wantError(t, err, "nothing was pruned")
	for name, data := range store.objects {
		if len(store.objects) != before || bytes.Contains(data, []byte("content")) || bytes.Contains(data, []byte("name-of")) {
			t.Errorf("%s of %d objects has %q", name, len(store.objects), data)
		}
	}
}

// history makes backups that share some packs.
func history(t *testing.T, store *memoryStore, l *listed, key Key) (ids []string) {
	l.put(t, "constant", noise(100, 50_000))
	for i := range 5 {
		l.put(t, "changing", noise(byte(i), 20_000))
		ids = append(ids, l.save(t, NewRepository(store, key)).ID)
	}
	return ids
}

func wantWhole(t *testing.T, r *Repository, ids ...string) {
	t.Helper()
	for _, info := range must(r.List(t.Context())) {
		ids = append(ids, info.ID)
	}
	for _, id := range ids {
		check(t, r.Verify(t.Context(), id, true))
	}
}

func TestACrashAtEveryStepOfAPrune(t *testing.T) {
	full, key := newMemory(), NewKey()
	ids := history(t, full, newListed(t), key)
	keep := []string{ids[1], ids[4]}
	pruned := full.clone()
	freed := must(NewRepository(pruned, key).Prune(t.Context(), keep))
	steps := len(full.objects) - len(pruned.objects)
	if steps != 8 || int(freed) != full.size()-pruned.size() { // three heads, three manifests, two packs
		t.Fatalf("deleted %d objects, and freed %d bytes", steps, freed)
	}
	for step := range steps {
		store := full.clone()
		r := NewRepository(store, key)
		store.crashAt(step)
		_, err := r.Prune(t.Context(), keep)
		wantError(t, err, "crash")
		store.before = nil
		wantWhole(t, r, keep...)
		must(r.Prune(t.Context(), keep))
		if !slices.Equal(store.names(""), pruned.names("")) {
			t.Errorf("after a crash at step %d, the next prune leaves %q", step, store.names(""))
		}
	}
}

func TestPruneDeletesNothingIfAKeptBackupIsUnreadable(t *testing.T) {
	full, l, key := newMemory(), newListed(t), NewKey()
	ids := history(t, full, l, key)
	head := headsPrefix + ids[4]
	for _, harm := range []func(*memoryStore){
		func(m *memoryStore) { m.flip(head, 30) },
		func(m *memoryStore) { delete(m.objects, head) },
		func(m *memoryStore) { m.objects[head] = m.objects[headsPrefix+ids[0]] },
	} {
		store := full.clone()
		harm(store)
		r, before := NewRepository(store, key), len(store.objects)
		_, err := r.Prune(t.Context(), ids[3:])
		wantError(t, err, "nothing was pruned", ids[4])
		if len(store.objects) != before {
			t.Error("something was deleted")
		}
		check(t, r.Verify(t.Context(), l.save(t, r).ID, true))
		if !slices.Equal(l.opened, []string{"changing"}) {
			t.Errorf("the next backup read %q instead of starting from an older one", l.opened)
		}
	}
}

func TestACrashAtEveryStepOfABackup(t *testing.T) {
	full, l, key := newMemory(), newListed(t), NewKey()
	ids := history(t, full, l, key)
	l.put(t, "new", noise(50, 30_000))
	for step := range 3 { // pack, manifest, head
		store := full.clone()
		r := NewRepository(store, key)
		store.crashAt(step)
		_, err := r.Save(t.Context(), l.input())
		wantError(t, err, "crash")
		store.before = nil
		wantWhole(t, r)
		must(r.Prune(t.Context(), ids))
		if !slices.Equal(store.names(""), full.names("")) {
			t.Errorf("after a crash at step %d, a prune leaves %q", step, store.names(""))
		}
	}
}

func TestNoBackupNamesPacksThatSomebodyElsePrunedMeanwhile(t *testing.T) {
	store, l, key := newMemory(), newListed(t), NewKey()
	history(t, store, l, key)
	l.put(t, "new", noise(50, 30_000))
	store.before = func(op, _ string) error {
		if op == "put" {
			clear(store.objects)
			store.before = nil
		}
		return nil
	}
	r := NewRepository(store, key)
	wantWhole(t, r, l.save(t, r).ID)
}

func TestMostlyDeadPacksGo(t *testing.T) {
	ctx, store, l := t.Context(), newMemory(), newListed(t)
	r := NewRepository(store, NewKey())
	var id string
	for i := range 12 { // each pack keeps one small file
		l.put(t, fmt.Sprint("kept", i), noise(byte(i), 1000))
		l.put(t, "replaced", noise(byte(100+i), 200_000))
		id = l.save(t, r).ID
		must(r.Prune(ctx, []string{id}))
	}
	if again := l.save(t, r); store.size() > 230_000 || again.Stored > 3000 {
		t.Errorf("the repository has %d bytes, of which %d for no change", store.size(), again.Stored)
	}
	// Damage that only the moving of blocks finds makes the backup start over.
	store.flip(packOf(t, r, id, "kept11"), 100)
	l.put(t, "replaced", noise(200, 200_000))
	check(t, r.Verify(ctx, l.save(t, r).ID, true))
}

// smallDisk returns a directory with room for the given number of KiB.
func smallDisk(t *testing.T, kib int) string {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dk", kib)); err != nil {
		t.Skipf("cannot mount: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

func TestFullDisks(t *testing.T) {
	ctx, l, dir := t.Context(), newListed(t), smallDisk(t, 1024)
	r := must(Create(ctx, served(t, Dir(dir)), NewKey())).Repository(StateRepository)
	l.put(t, "a", noise(1, 400_000))
	first := l.save(t, r).ID

	l.put(t, "b", noise(2, 800_000))
	_, err := r.Save(ctx, l.input())
	wantError(t, err, dir+" is full")
	l.put(t, "b", noise(2, 400_000)) // fits only if the failure has left nothing behind
	second := l.save(t, r).ID

	in := l.input()
	in.Scratch = smallDisk(t, 4)
	_, err = r.Save(ctx, in)
	wantError(t, err, "this machine's disk", "no space")

	if err := r.Restore(ctx, second, smallDisk(t, 256), nil); !durable.OutOfSpace(err) || errors.Is(err, ErrDamaged) {
		t.Errorf("a restore without room: %v", err)
	}
	wantWhole(t, r, first, second)

	_ = os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 1<<20), 0o600)
	if freed := must(r.Prune(ctx, []string{first})); freed < 400_000 {
		t.Errorf("on a full disk a prune freed %d bytes", freed)
	}
}
