package apply

// This file has the rules for the files of a watched repository, which nobody is there to confirm.

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// readWatched reads the directory of a watch, which is always a set.
func (s *Set) readWatched(ctx context.Context) error {
	w := s.options.watch
	s.options.Set, s.options.whole = w.Name, true
	_, err := s.read(ctx, []string{w.Path})
	return err
}

// adoptSet gives the files of a watch their set if they name none, and refuses one that is not the watch's.
func (s *Set) adoptSet() error {
	w, b := s.options.watch, s.bundle
	if w == nil {
		return nil
	}
	if b.set == nil {
		b.set = &kinds.Object{Key: kinds.Key{Kind: kinds.KindSet, Namespace: namespaceOf(s.o), Name: w.Name}, From: w.Path + "/"}
	}
	switch set := b.set.Key; {
	case slices.Contains(w.Taken, set):
		return model.Errorf(model.CodeConflict, "%s: another watch applies the %s: give these files another set block", b.set.From, set)
	case w.Set != kinds.Key{} && w.Set != set:
		return model.Errorf(model.CodeConflict, "%s: the files are the %s, and this watch applies the %s: take that back, or run steppe apply -watch again",
			b.set.From, set, w.Set)
	}
	return nil
}

// needsPerson says why the plan of a watch must wait for somebody's approval, or returns "".
func (s *Set) needsPerson() string {
	if w := s.options.watch; w == nil || w.Approved {
		return ""
	}
	removed := seq.Select(s.shown, func(st *Step) bool { return st.Verb == VerbRemove })
	owned := seq.Count(slices.Values(s.shown), func(st *Step) bool { return st.Verb != VerbCreate && !st.Joins })
	names := strings.Join(seq.Abridge(seq.Map(removed, func(st *Step) string { return st.What }), 5), ", ")
	hasData := func(st *Step) bool { return st.kind == "PersistentVolumeClaim" || st.kind == "PersistentVolume" }
	switch effects := s.Effects(); {
	case len(removed) == 0:
	case effects != nil && len(effects.Left) > 0:
		return fmt.Sprintf("it removes %s, and leaves the data of %s", names, strings.Join(seq.Abridge(effects.Left, 5), ", "))
	case slices.ContainsFunc(removed, hasData):
		return fmt.Sprintf("it removes %s, of which some have data", names)
	case 2*len(removed) > owned:
		return fmt.Sprintf("it removes %d of its %d objects: %s", len(removed), owned, names)
	}
	return ""
}

// A plan for somebody who may not see what is sealed must not open it in a file of theirs, where an error or a name could show it.
// It gets a stand-in there, so its object differs.
const standIn = "sealed-value"

// isUnreviewed reports whether a file is one that such a caller has changed.
func (s *Set) isUnreviewed(name string) bool {
	w := s.root().options.watch
	return w != nil && w.Unreviewed[filepath.ToSlash(filepath.Clean(name))]
}

// hasUnreviewed reports whether a directory has such a file.
func (s *Set) hasUnreviewed(dir string) bool {
	w := s.root().options.watch
	if w == nil {
		return false
	}
	dir = filepath.ToSlash(filepath.Clean(dir))
	return slices.ContainsFunc(seq.SortedKeys(w.Unreviewed), func(name string) bool { return dir == "." || strings.HasPrefix(name, dir+"/") })
}

// mayBeUnreviewed reports whether such a file may decide what becomes of a sealed value, of a manifest or of the project at the top.
func (s *Set) mayBeUnreviewed(key kinds.Key, sealed string) bool {
	if !key.IsManifest() {
		return s.hasUnreviewed(".")
	}
	isReviewed := func(file convert.Source) bool {
		return !s.isUnreviewed(file.Name) && bytes.Contains(file.Data, []byte(sealed))
	}
	return s.hasUnreviewed(".") && !slices.ContainsFunc(s.bundle.Sources[convert.Kubernetes], isReviewed)
}

// readReviewed is readProject for a folder, which opens its sealed values only if it reads no unreviewed file.
func (s *Set) readReviewed(ctx context.Context, dir string) (err error) {
	if !s.hasUnreviewed(".") {
		return s.readProject(ctx, dir)
	}
	if !s.hasUnreviewed(dir) {
		absolute, _ := filepath.Abs(dir) // the process has a working directory
		confine.To(absolute, func() { err = s.readProject(ctx, dir) })
		if err == nil && !slices.ContainsFunc(s.bundle.Notes, isRefusal) {
			return nil
		}
	}
	s.opensNothing = true
	return s.readProject(ctx, dir)
}

// hideUnreviewed puts the stand-in into the unreviewed blocks and jobs, but for the attributes that are secrets themselves.
func (s *Set) hideUnreviewed() {
	hide := func(v kinds.Value) (string, error) {
		if v.IsSecret {
			return v.Text, nil
		}
		return kinds.SealedValues().ReplaceAllString(v.Text, standIn), nil
	}
	fileOf := func(from string) string { return lineSuffix().ReplaceAllString(from, "") }
	for i, o := range s.bundle.Objects {
		if !s.isUnreviewed(fileOf(o.From)) {
			continue
		}
		kind := kinds.Named(o.Kind)
		if spec, err := kind.Decode(o.Spec); err == nil { // otherwise the servers refuse it
			_ = kinds.ReplaceValues(o.Kind, spec, hide) // it does not fail
			s.bundle.Objects[i].Spec = kind.Encode(spec)
		}
	}
	for _, l := range seq.Select(s.bundle.declared, func(l *JobFile) bool { return s.isUnreviewed(fileOf(l.from)) }) {
		_ = kinds.ReplaceValues(kinds.KindJob, l.Job, hide)
	}
}

var lineSuffix = lazy.Regexp(`:\d+$`)
