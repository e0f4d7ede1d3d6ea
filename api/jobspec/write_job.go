package jobspec

import (
	"maps"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// maxRounds is above what the deepest block needs: one round to appear, and one for its arguments, at each level.
const maxRounds = 24

// WriteJob returns a short file for a job. What the language cannot say is left out, so the caller compares what it parses to.
// canonicalize is what the file's reader does to a job.
//
// Many defaults depend on other values. So the file starts empty, and gets what its job still lacks until that is nothing.
func WriteJob(job *model.Job, canonicalize func(*model.Job)) []byte {
	want, _ := plainOf(job).(map[string]any)
	tree := map[string]any{keyLabel: job.ID, "Namespace": job.Namespace}
	for range maxRounds {
		input := finished(tree, jobBlock())
		arrange(input)
		built, _, err := model.BuildJob(input)
		if err != nil {
			break
		}
		canonicalize(built)
		if !grow(tree, want, plainOf(built).(map[string]any), jobBlock()) {
			break
		}
	}
	return render("job", tree, jobBlock())
}

// finished returns the tree that the decoder would make of a tree's text.
func finished(tree map[string]any, s *block) map[string]any {
	out := maps.Clone(tree)
	for _, name := range s.order {
		f := s.fields[name]
		if !f.kind.isBlock() || tree[f.json] == nil {
			continue
		}
		out[f.json] = fieldOf(seq.Map(bodiesOf(tree[f.json], f.kind), func(inner map[string]any) map[string]any { return finished(inner, f.block) }), f)
	}
	if s.finish != nil {
		s.finish(out)
	}
	return out
}

// fieldOf is the inverse of bodiesOf.
func fieldOf(bodies []map[string]any, f *field) any {
	switch f.kind {
	case kindBlock:
		return bodies[0]
	case kindBlocks:
		return seq.Map(bodies, func(body map[string]any) any { return body })
	}
	byLabel := map[string]any{}
	for _, body := range bodies {
		label, _ := body[f.block.label].(string)
		byLabel[label] = body
	}
	return byLabel
}

// grow adds to a tree some of that in which have differs from want, and reports whether it has. It takes arguments first, then
// single blocks, then repeated ones, because the later inherit from the earlier.
func grow(tree, want, have map[string]any, s *block) (grown bool) {
	for _, name := range s.order {
		f := s.fields[name]
		_, isWritten := tree[f.json]
		isNeeded := slices.Contains(s.required, name) || !isSame(want[f.json], have[f.json])
		if !f.kind.isBlock() && !isWritten && isNeeded && want[f.json] != nil {
			tree[f.json], grown = want[f.json], true
		}
	}
	return grown || growBlocks(tree, want, have, s, true) || growBlocks(tree, want, have, s, false)
}

func growBlocks(tree, want, have map[string]any, s *block, single bool) (grown bool) {
	for _, name := range s.order {
		f := s.fields[name]
		if !f.kind.isBlock() || (f.kind == kindBlock) != single {
			continue
		}
		wanted, had, written := bodiesIn(want, f), bodiesIn(have, f), bodiesOf(tree[f.json], f.kind)
		switch {
		case len(wanted) == 0:
		case len(written) == len(had) && len(had) == len(wanted):
			for i := range written {
				grown = grow(written[i], wanted[i], had[i], f.block) || grown
			}
		case len(written) == 0 && !reflect.DeepEqual(wanted, had):
			tree[f.json], grown = fieldOf(seq.Map(wanted, func(body map[string]any) map[string]any { return emptyBody(body, f) }), f), true
		}
	}
	return grown
}

func emptyBody(of map[string]any, f *field) map[string]any {
	body := map[string]any{}
	if f.block.label != "" {
		body[f.block.label] = of[f.block.label]
	}
	if f.json == keyPorts && of["Value"] != plainOf(0) { // it decides which list the port is in
		body["Value"] = of["Value"]
	}
	return body
}

// bodiesIn returns the blocks that a part of a job's JSON has for a field.
func bodiesIn(part map[string]any, f *field) []map[string]any {
	if f.json == keyPorts {
		return slices.Concat(bodiesOf(part["ReservedPorts"], f.kind), bodiesOf(part["DynamicPorts"], f.kind))
	}
	return bodiesOf(part[f.json], f.kind)
}

// isSame compares plain values, of which an empty one equals none.
func isSame(a, b any) bool { return reflect.DeepEqual(a, b) || hasNothing(a) && hasNothing(b) }

func hasNothing(value any) bool {
	switch value := value.(type) {
	case []any:
		return len(value) == 0
	case map[string]any:
		return len(value) == 0
	}
	return value == nil
}
