package fsm

import (
	"errors"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
)

// MaxRequests limits the stored outcomes of commands with a request ID, at about 200 bytes each. That is far more
// commands than are applied while a client retries.
const MaxRequests = 8192

// remember keeps the outcome of a command and drops the oldest beyond the limit.
func (x *tx) remember(c *Command, out Outcome) {
	r, err := requestOf(c.Kind, out)
	if err != nil {
		return // results of this package always encode
	}
	r.ID = c.RequestID
	if foreign, ok := errors.AsType[*ForeignError](out.Err); ok && x.follows(refusalsKeepNamespace) {
		r.Namespace, r.Public = foreign.Namespace, foreign.Public
	}
	_ = x.Do(func() error { // the function never fails
		x.Put(r)
		for old := range x.Requests() {
			if x.Count(state.TableRequests) > MaxRequests {
				x.Delete(old)
			}
			break
		}
		return nil
	})
}

// replay returns the outcome stored in r, or a conflict if r belongs to another kind of command.
func replay(r *state.Request, k Kind) Outcome {
	if Kind(r.Kind) != k {
		return Outcome{Index: r.Index, Err: model.Errorf(model.CodeConflict, "request id %q was used by another command", r.ID)}
	}
	return outcomeOf(r)
}

func requestOf(k Kind, out Outcome) (*state.Request, error) {
	r := &state.Request{Index: out.Index, Kind: uint16(k)}
	if out.Err != nil {
		r.Code, r.Message = model.CodeOf(out.Err), out.Err.Error()
		return r, nil
	}
	value, ok := out.Value.(result)
	if !ok {
		return r, nil
	}
	b, err := value.MarshalMsg(nil)
	r.Value = message.Canonical(b) // so that all servers store the same bytes
	return r, err
}

func outcomeOf(r *state.Request) Outcome {
	out := Outcome{Index: r.Index}
	if r.Public != "" {
		out.Err = &ForeignError{Full: model.Errorf(r.Code, "%s", r.Message), Namespace: r.Namespace, Public: r.Public}
		return out
	}
	if r.Code != "" {
		out.Err = model.Errorf(r.Code, "%s", r.Message)
		return out
	}
	sample := kinds[Kind(r.Kind)].result
	if sample == nil || len(r.Value) == 0 {
		return out
	}
	value := blank(sample)
	if _, err := value.UnmarshalMsg(r.Value); err != nil {
		out.Err = model.Errorf(model.CodeInternal, "remembered outcome cannot be decoded: %w", err)
		return out
	}
	out.Value = value
	return out
}
