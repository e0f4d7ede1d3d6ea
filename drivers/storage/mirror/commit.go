package mirror

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/steppe-project/steppe/internal/durable"
)

// Prepared is a pass of one instant that a copy has on disk, but does not hold yet.
type Prepared struct {
	Dir           string
	Before, After state
}

// commit stores the state after a pass. held is the instant that the copy had before it.
func (c *Copy) commit(next state, held int64) error {
	if c.Commit == nil || next.At == held {
		return c.save(next)
	}
	next.Version = version
	p := Prepared{Dir: c.Dir, Before: next, After: next}
	p.Before.At, p.Before.Committed = held, false // as after a live pass
	if err := c.save(p.Before); err != nil {
		return err
	}
	return c.Commit(p)
}

// CommitAll makes several copies hold their prepared passes. Writing the file at note decides that for all of them.
// Calls with one note must not overlap, and FinishCommit must come before any other use of those copies.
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
		c := &Copy{Dir: p.Dir, Data: p.Dir} // the data may be in an image that is not mounted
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
