package apply

// This file opens the sealed values of Compose and Kubernetes files, and has the cluster keep those files for export.

import (
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
)

// opener returns the function for convert.Options.Open.
func (s *Set) opener(ctx context.Context) func(kinds.Key, string) (string, error) {
	known := map[api.SealedValue]string{}
	return func(key kinds.Key, sealed string) (string, error) {
		if s.opensNothing || s.parent == nil && s.mayBeUnreviewed(key, sealed) {
			return standIn, nil
		}
		asked := api.SealedValue{Key: key, Sealed: sealed}
		if value, isKnown := known[asked]; isKnown {
			return value, nil
		}
		opened, err := s.o.Client.Declared().Open(ctx, &asked)
		if err != nil {
			return "", model.Errorf(model.CodeOf(err), "a sealed value cannot be opened: %w", err)
		}
		known[asked] = string(opened.Value)
		s.o.hide(known[asked])
		return known[asked], nil
	}
}

// hideSecrets takes what looks secret out of the differences of jobs. Of a job that has an opened value as text, they show no value,
// since its last version has had another.
func (s *Set) hideSecrets(steps []*Step) {
	for _, st := range seq.Select(steps, func(st *Step) bool { return st.JobDiff != nil && !st.Declared }) {
		hidesAll, known := s.o.showsHidden(st.Job), secretWords(st.Job)
		st.JobDiff.EachField(func(f *jobdiff.Field) {
			shown := kinds.Value{Text: f.New, IsSecret: hidesAll}.Masked(known)
			f.Old = kinds.Value{Text: f.Old, IsSecret: hidesAll || shown != f.New}.Masked(known)
			f.New = shown
		})
	}
}

// secretWords returns the words of a job's commands that have a secret. Such a word shows that only beside the others.
func secretWords(job *model.Job) (secrets []string) {
	_ = kinds.ReplaceValues(kinds.KindJob, job, func(v kinds.Value) (string, error) { // it does not fail
		if words := strings.Split(v.Text, apps.WordBreak); len(words) > 1 {
			shown := strings.Split(v.Masked(nil), apps.WordBreak)
			secrets = append(secrets, seq.Select(words, func(word string) bool { return !slices.Contains(shown, word) })...)
		}
		return v.Text, nil
	})
	return secrets
}

// shownSource returns a job's file for a result. That of a command may end in the log of a pipeline, and an upload's in an editor.
func (s *Set) shownSource(l *JobFile) string {
	switch {
	case l.Submission == nil || s.o.showsHidden(l.Job):
		return ""
	case s.options.upload != nil:
		return l.Submission.Source
	}
	return kinds.Value{Text: l.Submission.Source}.Masked(secretWords(l.Job))
}

// sources returns what the cluster is to keep of the converted files. A dry run sends no text.
func (s *Set) sources() (all []kinds.Source) {
	for _, part := range s.parts() {
		for _, source := range part.bundle.Result.Sources {
			source.Path = s.bundle.nameOf(source.Path, source.IsManifest())
			if s.options.DryRun {
				source.Files = nil
			}
			all = append(all, source)
		}
	}
	return all
}

// storeSources is for files without blocks, after their own write. Export makes them anew if this fails, as it does with the agents
// of the last release.
func (s *Set) storeSources(ctx context.Context) {
	hasChanged := slices.ContainsFunc(s.steps, func(st *Step) bool { return st.part != nil })
	sources := seq.Select(s.sources(), func(source kinds.Source) bool { return hasChanged || len(source.Files) > 0 && !source.IsManifest() })
	if len(sources) > 0 && !s.isMadeUp {
		_, _ = s.o.Client.Declared().Apply(ctx, &api.Change{Sources: sources}, inNoNamespace)
	}
}
