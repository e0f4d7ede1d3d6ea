package backup

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// Online is a tree whose writer can repair a copy that was read while it wrote, as a database does with its log. A file that
// vanishes meanwhile is left out, and one that shrinks is filled up with zeros.
type Online interface {
	// Begin returns the files to read. If Save has to start over, it calls Begin again.
	Begin(ctx context.Context) (tree.Source, error)
	// Complete is called once they are read. It returns the further files that repair them, in directories that the first source
	// has listed, and the time of the repaired data.
	Complete(ctx context.Context) (tree.Source, time.Time, error)
}

// readOnline returns the manifest of an Online tree, and the time of its data.
func (s *saver) readOnline(ctx context.Context, base *spool, workers []*worker) (*spool, time.Time, error) {
	live, err := s.Online.Begin(ctx)
	if err != nil {
		return nil, time.Time{}, err
	}
	read, err := (&pass{saver: s, source: live, online: true, base: base, idle: slices.Clone(workers)}).run(ctx)
	if err != nil {
		return nil, time.Time{}, err
	}
	defer read.close()
	further, at, err := s.Online.Complete(ctx)
	if err != nil {
		return nil, time.Time{}, err
	}
	final, err := (&pass{saver: s, source: merged{read.listing, further}, keepsKnown: true, base: read, idle: workers}).run(ctx)
	return final, at, err
}

// merged lists the entries that were read together with further ones, of which there are few. Only those can be opened.
type merged struct {
	known   tree.Listing
	further tree.Source
}

// Entries implements tree.Source.
func (m merged) Entries(ctx context.Context) tree.Listing {
	return func(yield func(*tree.Entry, error) bool) {
		var rest []*tree.Entry
		for e, err := range m.further.Entries(ctx) {
			if err != nil {
				yield(nil, err)
				return
			}
			rest = append(rest, e)
		}
		for e, err := range m.known {
			for ; err == nil && len(rest) > 0 && tree.Compare(rest[0].Path, e.Path) < 0; rest = rest[1:] {
				if !yield(rest[0], nil) {
					return
				}
			}
			if !yield(e, err) || err != nil {
				return
			}
		}
		for _, e := range rest {
			if !yield(e, nil) {
				return
			}
		}
	}
}

// Open implements tree.Source.
func (m merged) Open(e *tree.Entry) (*os.File, error) { return m.further.Open(e) }
