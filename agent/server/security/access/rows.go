package access

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	maxName     = 128
	maxText     = 256
	maxRowBytes = 1 << 20
)

// put validates an ACL object, fills in its defaults, and writes it. It works on a copy, and does not modify the
// request.
func (h *Handlers) put(ctx context.Context, snap *state.Snapshot, r *msg.ACLPutRequest) (*msg.ACLRowResponse, error) {
	var cmd fsm.PutACL
	var err error
	sealed := false // true if the object keeps its stored, already encrypted secret
	switch in := r.Row; {
	case in.Policy != nil:
		cmd.Row.Policy = new(*in.Policy)
		cmd.Row.Policy.Former = nil
		err = h.admitPolicy(cmd.Row.Policy)
	case in.Msgsize() > maxRowBytes:
		err = invalid("the %s is larger than %d KB", in.Head().Noun, maxRowBytes>>10)
	case in.Role != nil:
		cmd.Row.Role, cmd.Update = new(*in.Role), in.Role.ID != ""
		err = admitRole(snap, cmd.Row.Role)
	case in.Token != nil:
		cmd.Row.Token, cmd.Update = new(*in.Token), snap.ACLToken(in.Token.AccessorID) != nil
		sealed, err = cmd.Update, h.admitToken(snap, cmd.Row.Token)
		if err == nil && cmd.Update && in.Token.Type != acl.TokenManagement {
			h.ending.Lock()
			defer h.ending.Unlock()
			err = h.checkNotLast(in.Token.AccessorID)
		}
	case in.Method != nil:
		cmd.Row.Method = new(*in.Method)
		sealed = in.Method.Config == nil || in.Method.Config.OIDCClientSecret == acl.Redacted
		err = h.admitMethod(snap, cmd.Row.Method)
	case in.Binding != nil:
		cmd.Row.Binding, cmd.Update = new(*in.Binding), in.Binding.ID != ""
		err = h.admitBinding(snap, cmd.Row.Binding)
	default:
		err = invalid("nothing to write")
	}
	if err == nil && !sealed {
		cmd.Row, err = h.deps.Secrets.SealRow(ctx, cmd.Row)
	}
	if err != nil {
		return nil, err
	}
	return h.propose(ctx, r.RequestID, &cmd)
}

func (h *Handlers) delete(ctx context.Context, snap *state.Snapshot, r *msg.ACLDeleteRequest) (*msg.ACLDeleteResponse, error) {
	out, err := h.deleteRow(ctx, r)
	if err != nil {
		return nil, err
	}
	resp := &msg.ACLDeleteResponse{Index: out.Index}
	if t := snap.ACLRow(r.Noun, r.Key).Token; t != nil {
		resp.Remnants = h.remnants(ctx, snap, t)
	} else if r.Noun == acl.AuthMethods {
		resp.Remnants = h.tokensOfMethod(snap, r.Key)
	}
	return resp, nil
}

func (h *Handlers) deleteRow(ctx context.Context, r *msg.ACLDeleteRequest) (*msg.ACLRowResponse, error) {
	if r.Noun == acl.Tokens {
		h.ending.Lock()
		defer h.ending.Unlock()
		if err := h.checkNotLast(r.Key); err != nil {
			return nil, err
		}
	}
	return h.propose(ctx, r.RequestID, &fsm.DeleteACL{Noun: r.Noun, Keys: []string{r.Key}})
}

func checkName(n acl.Noun, name string) error {
	if !model.PlainName(name, maxName, "-_") {
		return invalid("invalid %s name %.140q: use 1 to %d letters, digits, dashes and underscores", n, name, maxName)
	}
	return nil
}

func checkText(field, text string) error {
	if len(text) > maxText || strings.ContainsFunc(text, func(c rune) bool { return unicode.IsControl(c) && !unicode.IsSpace(c) }) {
		return invalid("the %s must have at most %d bytes and no control characters", field, maxText)
	}
	return nil
}

func (h *Handlers) admitPolicy(p *acl.Policy) (err error) {
	if err := cmp.Or(checkName(acl.Policies, p.Name), checkText("description", p.Description)); err != nil {
		return err
	}
	switch w := p.JobACL; {
	case p.Name == "self":
		return invalid(`the policy name "self" is taken by /v1/acl/policy/self: choose another`)
	case w == nil || *w == acl.Workload{}:
		p.JobACL = nil
	case w.Namespace == "" || strings.Contains(w.Namespace, "*"):
		return invalid("a policy for tasks needs the name of their namespace")
	case w.JobID == "" && w.Group != "":
		return invalid("a policy for a group needs its job")
	case w.Group == "" && w.Task != "":
		return invalid("a policy for a task needs its group")
	}
	if p.Parsed, err = h.cfg.Parse(p.Name, []byte(p.Rules)); err != nil {
		return invalid("failed to parse rules: %w", err)
	}
	return nil
}

func admitRole(snap *state.Snapshot, r *acl.Role) error {
	links := r.Policies
	if len(links) == 0 || slices.Contains(links, nil) {
		return invalid("a role needs at least one policy, and each a Name")
	}
	r.ID, r.Policies = cmp.Or(r.ID, proposal.RandomID()), nil
	for _, link := range links {
		if snap.ACLPolicy(link.Name) == nil {
			return invalid("cannot find policy %q: apply it first", link.Name)
		}
		r.Policies = addLink(r.Policies, *link)
	}
	return cmp.Or(checkName(acl.Roles, r.Name), checkText("description", r.Description))
}

// addLink appends a link unless it is there.
func addLink[T comparable](links []*T, link T) []*T {
	if slices.ContainsFunc(links, func(l *T) bool { return *l == link }) {
		return links
	}
	return append(links, &link)
}
