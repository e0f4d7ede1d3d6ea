package mirror

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/steppe-project/steppe/internal/durable"
)

// Prepared is a point-in-time pass that a copy has written to disk but not committed yet.
type Prepared struct {
	Dir           string
	Before, After state
}

// commit stores the copy's state after a pass. held is the point in time that the copy had before the pass.
func (c *Copy) commit(next state, held int64) error {
	if c.Commit == nil || next.At == held {
		return c.save(next)
	}
	next.Version = version
	p := Prepared{Dir: c.Dir, Before: next, After: next}
	p.Before.At, p.Before.Committed = held, false // uncommitted, as after copying a tree that is still in use
	if err := c.save(p.Before); err != nil {
		return err
	}
	return c.Commit(p)
}

// CommitAll atomically commits the prepared passes of several copies. Writing the file at note is the commit point. Calls with
// the same note must not overlap, and FinishCommit must run before any other use of those copies.
func CommitAll(note string, passes []Prepared) error {
	text, err := json.Marshal(passes)
	if err := errors.Join(err, FinishCommit(note)); err != nil {
		return err
	}
	if err := durable.WriteFile(note, text, 0o600); err != nil {
		return err
	}
	return FinishCommit(note)
}

// FinishCommit completes a CommitAll that was interrupted, if there is one.
func FinishCommit(note string) error {
	text, err := durable.ReadFile(note)
	if err != nil || text == nil {
		return err
	}
	var passes []Prepared
	if err := json.Unmarshal(text, &passes); err != nil {
		return fmt.Errorf("%s is damaged: %w", note, err)
	}
	for _, p := range passes {
		c := &Copy{Dir: p.Dir, Data: p.Dir} // avoid the real data directory, which may be in an unmounted image
		now, err := c.load()
		if err == nil && now == p.Before {
			err = c.save(p.After)
		}
		if err != nil {
			return err
		}
	}
	return os.Remove(note)
}
