package db

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// format is the version of the file's layout: 1 had no checksums.
	format = 2
	// lockTimeout is how long Open waits for the file's lock. After a restart, the previous agent process may still be exiting.
	lockTimeout = 2 * time.Second
	// reserve is the number of bytes written and freed once in a new file. Later commits then reuse those pages,
	// which is much faster than growing the file.
	reserve = 2 << 20
)

// Errors of Open, to be matched with errors.Is.
var (
	ErrCorrupt = errors.New("client state file is damaged")
	ErrNewer   = errors.New("client state file was written by a newer version")
	ErrLocked  = errors.New("client state file is in use by another agent")
)

// DB is an open state file. Its methods may be called from any goroutine.
type DB struct {
	bolt     *bolt.DB
	mark     *durable.Mark // the number of the last transaction
	contents *Contents
	queue    queue
}

// Open opens or creates the file and reads all of it. The errors that callers
// act on are ErrCorrupt, ErrNewer and ErrLocked.
func Open(path string) (*DB, error) {
	d := &DB{queue: newQueue(), contents: newContents()}
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && info.Size() == 0 {
		if err := create(path); err != nil {
			return nil, fmt.Errorf("create client state file %s: %w", path, err)
		}
	}
	// Read the file first through a read-only handle. A writable handle walks the pages in its own goroutine, where a
	// panic over a damaged page cannot be recovered.
	if err := guard(func() error { return d.read(path) }); err != nil {
		return nil, err
	}
	err = guard(func() error {
		d.bolt, err = bolt.Open(path, 0o600, boltOptions())
		if err != nil {
			return classify(path, err)
		}
		return upgrade(d.bolt)
	})
	if err != nil {
		return nil, err
	}
	if d.mark, err = openMark(path); err != nil {
		return nil, errors.Join(err, d.bolt.Close())
	}
	return d, nil
}

// openMark opens the side file that records the last committed transaction.
func openMark(path string) (*durable.Mark, error) {
	m, err := durable.OpenMark(path+".mark", "STEPPEc1", 1)
	if err != nil {
		return nil, fmt.Errorf("open client state file's mark: %w", err)
	}
	return m, nil
}

// checkMark returns ErrCorrupt if the database has lost transactions, which shows as a last transaction older than
// the one recorded in the side file.
func checkMark(path string, b *bolt.DB) error {
	m, err := openMark(path)
	if err != nil {
		return err
	}
	var have uint64
	err = b.View(func(tx *bolt.Tx) error { have = uint64(tx.ID()); return nil })
	if noted := m.Values()[0]; err == nil && have < noted {
		err = fmt.Errorf("%w: it ends with transaction %d, there were %d", ErrCorrupt, have, noted)
	}
	return errors.Join(err, m.Close())
}

func boltOptions() *bolt.Options {
	return &bolt.Options{Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bolt.FreelistMapType}
}

// read fills contents from the file.
func (d *DB) read(path string) (err error) {
	b, err := bolt.Open(path, 0o600, &bolt.Options{Timeout: lockTimeout, ReadOnly: true})
	if err != nil {
		return classify(path, err)
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	if err := checkMark(path, b); err != nil {
		return err
	}
	return load(b, d.contents)
}

// Contents returns what the file held when it was opened.
func (d *DB) Contents() *Contents { return d.contents }

// Forget frees Contents once it has been used.
func (d *DB) Forget() { d.contents = nil }

// guard converts a panic in bbolt, which does not validate its pages, to ErrCorrupt.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, p)
		}
	}()
	return f()
}

func classify(path string, err error) error {
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("%w: %s", ErrLocked, path)
	case errors.Is(err, bolterrors.ErrInvalid), errors.Is(err, bolterrors.ErrChecksum), errors.Is(err, bolterrors.ErrVersionMismatch):
		return fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
	}
	if errors.As(err, new(*os.PathError)) {
		return fmt.Errorf("open client state file: %w", err)
	}
	return fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
}

// create creates a new database under a temporary name, and renames it once it is complete.
func create(path string) error {
	fresh := path + ".new"
	for _, old := range []string{fresh, path + ".mark"} {
		if err := durable.Remove(old); err != nil {
			return err
		}
	}
	b, err := bolt.Open(fresh, 0o600, boltOptions())
	if err != nil {
		return err
	}
	if err := errors.Join(layOut(b), b.Close()); err != nil {
		return err
	}
	if err := os.Rename(fresh, path); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}

// layOut creates the buckets.
func layOut(b *bolt.DB) error {
	filler := []byte("filler")
	err := b.Update(func(tx *bolt.Tx) error {
		for _, name := range [][]byte{bucketMeta, bucketAllocs, bucketTasks, bucketDrivers} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		meta := tx.Bucket(bucketMeta)
		if err := meta.Put([]byte("format"), []byte(strconv.Itoa(format))); err != nil {
			return err
		}
		return meta.Put(filler, make([]byte, reserve))
	})
	if err != nil {
		return err
	}
	return b.Update(func(tx *bolt.Tx) error { return tx.Bucket(bucketMeta).Delete(filler) })
}

func newContents() *Contents {
	return &Contents{
		Allocs: map[string]*msg.AssignedAlloc{}, Tasks: map[string]map[string]*TaskRecord{}, Drivers: map[string][]byte{},
	}
}

// loadSingles reads the singleton records of the meta bucket.
func loadSingles(tx *bolt.Tx, c *Contents, unseal func(key, value []byte) ([]byte, error)) error {
	for _, one := range []struct {
		key  []byte
		into any
	}{{keyLease, &c.Lease}, {keyBoot, &c.Boot}, {keyMeta, &c.Meta}, {keyPool, &c.Pool}, {keyCluster, &c.Cluster}} {
		v := tx.Bucket(bucketMeta).Get(one.key)
		if v == nil {
			continue
		}
		v, err := unseal(one.key, v)
		if err == nil {
			err = json.Unmarshal(v, one.into)
		}
		if err != nil {
			return fmt.Errorf("%w: %s: %w", ErrCorrupt, one.key, err)
		}
	}
	return nil
}

// load reads all records, so that corruption is detected at startup.
func load(b *bolt.DB, c *Contents) error {
	return b.View(func(tx *bolt.Tx) error {
		found, err := checkFormat(tx)
		if err != nil {
			return err
		}
		unseal := unseal
		if found < 2 {
			unseal = func(_, v []byte) ([]byte, error) { return v, nil }
		}
		if err := loadSingles(tx, c, unseal); err != nil {
			return err
		}
		for _, table := range tables {
			err := tx.Bucket(table).ForEach(func(k, v []byte) error {
				v, err := unseal(k, v)
				if err != nil {
					return err
				}
				return c.add(table, k, v)
			})
			if err != nil {
				return fmt.Errorf("%w: %w", ErrCorrupt, err)
			}
		}
		count, err := readCensus(tx)
		if err != nil {
			return err
		}
		return count.check(c.count())
	})
}

// add decodes one record of a table.
func (c *Contents) add(table, key, value []byte) error {
	switch string(table) {
	case string(bucketAllocs):
		a, err := decodeAlloc(key, value)
		if err != nil {
			return err
		}
		c.Allocs[string(key)] = a
	case string(bucketTasks):
		id, name, r, err := decodeTask(key, value)
		if err != nil {
			return err
		}
		if c.Tasks[id] == nil {
			c.Tasks[id] = map[string]*TaskRecord{}
		}
		c.Tasks[id][name] = r
	case string(bucketDrivers):
		c.Drivers[string(key)] = bytes.Clone(value)
	}
	return nil
}

// count returns the number of records that were read from each bucket.
func (c *Contents) count() census {
	tasks := 0
	for _, records := range c.Tasks {
		tasks += len(records)
	}
	return census{string(bucketAllocs): len(c.Allocs), string(bucketTasks): tasks, string(bucketDrivers): len(c.Drivers)}
}

func checkFormat(tx *bolt.Tx) (int, error) {
	for _, name := range [][]byte{bucketMeta, bucketAllocs, bucketTasks, bucketDrivers} {
		if tx.Bucket(name) == nil {
			return 0, fmt.Errorf("%w: table %s is missing", ErrCorrupt, name)
		}
	}
	text := string(tx.Bucket(bucketMeta).Get([]byte("format")))
	n, err := strconv.Atoi(text)
	switch {
	case err != nil || n < 1:
		return 0, fmt.Errorf("%w: format %q", ErrCorrupt, text)
	case n > format:
		return 0, fmt.Errorf("%w: format %d, this version reads up to %d", ErrNewer, n, format)
	}
	return n, nil
}

// upgrade converts a file of an earlier format by adding checksums to its records.
func upgrade(b *bolt.DB) error {
	return b.Update(func(tx *bolt.Tx) error {
		if found, err := checkFormat(tx); err != nil || found == format {
			return err
		}
		for _, name := range [][]byte{bucketAllocs, bucketTasks, bucketDrivers} {
			bucket := tx.Bucket(name)
			all := map[string][]byte{}
			err := bucket.ForEach(func(k, v []byte) error { all[string(k)] = seal(k, v); return nil })
			for k, v := range all {
				err = errors.Join(err, bucket.Put([]byte(k), v))
			}
			if err != nil {
				return err
			}
		}
		return tx.Bucket(bucketMeta).Put([]byte("format"), []byte(strconv.Itoa(format)))
	})
}

// Write commits the changes to disk atomically.
func (d *DB) Write(ctx context.Context, ops ...Op) error {
	done, err := d.Begin(ctx, ops...)
	if err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Begin is like Write, but returns a channel for the result instead of waiting. Changes are applied in the order
// of the calls to Begin, Write and WriteLater.
func (d *DB) Begin(ctx context.Context, ops ...Op) (<-chan error, error) {
	if err := firstError(ops); err != nil {
		return nil, err
	}
	return d.queue.add(ctx, ops, true)
}

// WriteLater queues the changes for a later commit. It blocks only if the queue is full, as when the disk hangs.
func (d *DB) WriteLater(ctx context.Context, ops ...Op) error {
	if err := firstError(ops); err != nil {
		return err
	}
	_, err := d.queue.add(ctx, ops, false)
	return err
}

func firstError(ops []Op) error {
	for _, op := range ops {
		if op.err != nil {
			return fmt.Errorf("encode client state: %w", op.err)
		}
	}
	return nil
}

// Run commits writes until ctx ends, then flushes the queue and closes the file. Any disk error other than a full
// disk ends it with an error, because the file's state is then unknown until the next start checks it.
func (d *DB) Run(ctx context.Context) error {
	err := d.queue.run(ctx, d.commit)
	return errors.Join(err, d.bolt.Close(), d.mark.Close())
}

// commit applies writes in order, as one transaction.
func (d *DB) commit(writes []*write) error {
	return guard(func() error {
		var id uint64
		err := d.bolt.Update(func(tx *bolt.Tx) error {
			id = uint64(tx.ID())
			count, err := readCensus(tx)
			if err != nil {
				return err
			}
			for _, w := range writes {
				for _, op := range w.ops {
					if err := apply(tx, op, count); err != nil {
						return err
					}
				}
			}
			return count.write(tx)
		})
		if err != nil {
			return err
		}
		return d.mark.Note(func(v []uint64) { v[0] = id }, false)
	})
}

func apply(tx *bolt.Tx, op Op, count census) error {
	b, table := tx.Bucket(op.bucket), string(op.bucket)
	switch {
	case op.prefix:
		c := b.Cursor()
		for k, _ := c.Seek(op.key); k != nil && bytes.HasPrefix(k, op.key); k, _ = c.Seek(op.key) {
			if err := c.Delete(); err != nil {
				return err
			}
			count[table]--
		}
		return nil
	case op.value == nil:
		if b.Get(op.key) != nil {
			count[table]--
		}
		return b.Delete(op.key)
	}
	if b.Get(op.key) == nil {
		count[table]++
	}
	return b.Put(op.key, seal(op.key, op.value))
}
