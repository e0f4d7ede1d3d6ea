package declare

// This file lets a form read one object, and save it only if that is still as it was read.

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// isEditable reports whether a kind's objects stand by themselves. An app's jobs and settings have their own requests.
func isEditable(k *kinds.Kind) bool { return k != nil && rows[k.Name].write != nil }

func (h *Handlers) forms(ctx context.Context, r *msg.FormsRequest) (*msg.FormsResponse, error) {
	s, err := h.newStage(ctx, true)
	if err != nil {
		return nil, err
	}
	e, out := &export{stage: s}, &msg.FormsResponse{}
	for _, k := range seq.Select(kinds.All, func(k *kinds.Kind) bool { return isEditable(k) && (r.Kind == "" || r.Kind == k.Name) }) {
		form := kinds.Form{
			Name: k.Name, About: k.About, Named: k.Scope != kinds.Single, Namespaced: k.Scope == kinds.Namespaced,
			Removable: rows[k.Name].remove != nil, Attributes: k.Block().Attributes, Defaults: k.Defaults(), Keys: []kinds.Key{},
		}
		for key := range rows[k.Name].list(s) {
			key.Kind = k.Name
			if e.wants(key) {
				form.Keys = append(form.Keys, key)
			}
		}
		slices.SortFunc(form.Keys, kinds.Compare)
		out.Forms = append(out.Forms, form)
	}
	if len(out.Forms) == 0 {
		return nil, invalid("there is no form for the kind %.80q", r.Kind)
	}
	return out, nil
}

func (h *Handlers) readObject(ctx context.Context, r *msg.ObjectQuery) (*kinds.Stored, error) {
	s, err := h.newStage(ctx, true)
	if err != nil {
		return nil, err
	}
	spec, version, err := s.versioned(ctx, r.Key)
	kind := kinds.Named(r.Key.Kind)
	switch {
	case err != nil:
		return nil, err
	case spec == nil && kind.Scope != kinds.Single:
		return nil, model.Errorf(model.CodeNotFound, "there is no %s", r.Key)
	case spec == nil:
		spec = kind.New()
	}
	err = s.newSealer(r.Key, s.remembered(r.Key)).sealAll(spec, nil)
	out := &kinds.Stored{Object: kinds.Object{Key: r.Key, Spec: kind.Encode(spec)}, Version: version}
	if record := s.record(r.Key); record.Set != (kinds.Key{}) && s.mayReadJobs(record.Set.Namespace) {
		out.Set, out.From = record.Set, record.File
	}
	return out, err
}

// versioned reads an object with its version. Both are empty if there is none.
func (s *stage) versioned(ctx context.Context, key kinds.Key) (spec any, version string, err error) {
	kind := kinds.Named(key.Kind)
	if !isEditable(kind) {
		return nil, "", invalid("there is no form for the kind %.80q", key.Kind)
	}
	if err := kind.Check(key); err != nil {
		return nil, "", err
	}
	if err := rows[key.Kind].exports(s.who, key); err != nil {
		return nil, "", err
	}
	if spec, err = rows[key.Kind].read(ctx, s, key); spec == nil || err != nil {
		return nil, "", err
	}
	version, err = s.sum(kind.Encode(spec), len(secretsIn(key, spec, nil)) > 0)
	return spec, version, err
}

// checkEdit refuses an edit of an object that is no longer as it was read.
func (c *change) checkEdit(ctx context.Context) error {
	edit, r := c.Edit, c.request
	isAlone := len(r.Jobs)+len(r.Converted)+len(r.Sources)+len(c.Converted) == 0 && c.Set == kinds.Key{}
	savesIt := !edit.Remove && len(r.Objects) == 1 && r.Objects[0].Key == edit.Key
	removesIt := edit.Remove && len(r.Objects) == 0
	isWellFormed := isAlone && (savesIt || removesIt)
	if !isWellFormed {
		return invalid("an edit has its own object and nothing else, or no object if it removes that")
	}
	switch _, now, err := c.versioned(ctx, edit.Key); {
	case err != nil, now == edit.Version:
		return err
	case edit.Version == "":
		return conflict("there is a %s already", edit.Key)
	case now == "":
		return conflict("the %s was deleted meanwhile", edit.Key)
	}
	return conflict("somebody has changed the %s meanwhile", edit.Key)
}

func (c *change) removeEdited(ctx context.Context) error {
	key, row := c.Edit.Key, rows[c.Edit.Key.Kind]
	if err := row.writes(c.who, key); err != nil {
		return err
	}
	if row.remove == nil {
		return invalid("an edit does not remove it, and %s", row.stays)
	}
	if err := row.remove(ctx, c.stage, key); err != nil {
		return err
	}
	c.result.Steps = append(c.result.Steps, kinds.Step{Key: key, Verb: kinds.Remove})
	return nil
}
