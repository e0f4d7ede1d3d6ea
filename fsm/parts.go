package fsm

// This file commits a Declare that is too large for one log entry.

import (
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	declared "github.com/steppe-project/steppe/model/kinds"
)

// StagePart stores a piece of an encoded Declare. No value.
type StagePart struct{ Part declared.Part }

func (*StagePart) needsNewestLevel() bool { return true }

func (c *StagePart) apply(x *tx) (result, error) {
	x.Put(&c.Part)
	return nil, nil
}

// CommitParts applies the Declare whose pieces are staged, and deletes them. It fails with conflict if one is missing. No value.
type CommitParts struct {
	Change string
	Parts  int
}

func (*CommitParts) needsNewestLevel() bool { return true }

func (*CommitParts) apart() string { return "objects" }

func (c *CommitParts) apply(x *tx) (result, error) {
	var encoded []byte
	for number := range c.Parts {
		part := x.Part(c.Change, number)
		if part == nil {
			return nil, model.Errorf(model.CodeConflict, "another leader has dropped the parts of this change")
		}
		encoded = append(encoded, part.Data...)
		x.Delete(part)
	}
	var whole Declare
	if err := decodeBody(&whole, encoded); err != nil {
		return nil, err
	}
	return whole.apply(x)
}

// DropParts deletes the pieces of the changes that were not committed. No value.
type DropParts struct{}

func (*DropParts) needsNewestLevel() bool { return true }

func (*DropParts) apply(x *tx) (result, error) {
	x.clear(state.TableParts)
	return nil, nil
}
