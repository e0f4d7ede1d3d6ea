package apply

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// inNoNamespace keeps the command's namespace from the objects of a change, which all have their own.
var inNoNamespace = &api.Query{Namespace: model.DefaultNamespace}

// isDeclared reports whether the servers make the change as a whole, with the steps for the converted files as one part of it.
func (s *Set) isDeclared() bool { return s.bundle.hasBlocks() || s.options.Reset || s.isLarge }

// needsStaging reports whether the steps are too large for an ordinary write. Only those of one region can be staged, and no deploy's.
func (s *Set) needsStaging() bool {
	encoded, _ := json.Marshal(s.Writes()) // any encoding error is reported when it is sent
	return len(encoded) > maxJointBytes && s.isOfOneRegion() && s.options.Deploy == nil
}

func (s *Set) isOfOneRegion() bool {
	return s.o.Spread == nil && !slices.ContainsFunc(s.steps, s.inOtherRegion)
}

// hasOwnSteps reports whether the files have, or had, something that this package compares with the cluster.
func (s *Set) hasOwnSteps() bool {
	b := s.bundle
	return !b.hasBlocks() || len(b.jobs)+len(b.Variables)+len(b.Policies)+len(b.Sources)+len(s.listed) > 0
}

// change returns the request for the files.
func (s *Set) change() *api.Change {
	b, options := s.bundle, s.options
	c := &api.Change{Objects: b.Objects, Options: kinds.Options{Prune: options.Prune, Reset: options.Reset, Force: options.Force, Reason: options.Reason}}
	if b.set != nil {
		c.Options.Set, c.Options.SetFrom = b.set.Key, b.set.From
	}
	c.Files = b.namedFiles()
	for _, l := range b.declared {
		register := options.Register
		register.Submission = l.Submission
		c.Jobs = append(c.Jobs, api.DeclaredJob{ObjectJob: api.ObjectJob{Job: l.Job, Register: register}, From: l.from})
	}
	for _, part := range s.parts() {
		c.Options.Converted = append(c.Options.Converted, part.convertedKeys()...)
		if slices.ContainsFunc(part.steps, part.joins) {
			c.Converted = append(c.Converted, part.Writes())
		}
	}
	if s.isDeclared() {
		c.Sources = s.sources()
	}
	return c
}

// convertedKeys returns the jobs, variables and network policies that this package plans.
func (s *Set) convertedKeys() (keys []kinds.Key) {
	for _, job := range s.bundle.Parsed() {
		keys = append(keys, kinds.Key{Kind: kinds.KindJob, Namespace: job.Namespace, Name: job.ID})
	}
	for _, v := range s.bundle.Variables {
		keys = append(keys, kinds.Key{Kind: kinds.KindVariable, Namespace: v.Namespace, Name: v.Path})
	}
	for _, p := range s.bundle.Policies {
		keys = append(keys, kinds.Key{Kind: kinds.KindNetworkPolicy, Namespace: p.Namespace, Name: p.Name})
	}
	return keys
}

// planDeclared has the servers plan the whole change.
func (s *Set) planDeclared(ctx context.Context) error {
	if err := s.checkOneRegion(); err != nil {
		return err
	}
	if s.options.Prune && s.bundle.set == nil && len(s.bundle.Objects) > 0 {
		s.o.note("-prune removes no block's object, because no file has a set block. Those that are applied with one are its members.")
	}
	err := s.askPlan(ctx)
	if notFound(err) && !s.isServed(ctx) {
		err = model.Errorf(model.CodeInvalid, "these files need newer agents: upgrade the cluster, and run steppe operator feature activate")
	}
	if tooLarge(err) {
		err = fmt.Errorf("%w: apply some of the directories first", err)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", err, NothingChanged)
	}
	for _, text := range s.planned.Warnings {
		s.o.warn("%s", text)
	}
	return nil
}

// isServed tells an agent of the last release from an object that is missing.
func (s *Set) isServed(ctx context.Context) bool {
	_, err := s.o.Client.Declared().Key(ctx)
	return !notFound(err)
}

// addDifferences is for files without blocks. It asks what commands have changed in their apps, what follows from their steps, and
// whether they take a job from files with blocks. They have been checked, so only the last stops them.
func (s *Set) addDifferences(ctx context.Context) error {
	isWanted := s.options.DryRun || s.options.Digest != "" || s.mayDiffer
	if !isWanted || !s.isOfOneRegion() || s.options.Deploy != nil || s.options.Set == "" {
		return nil
	}
	switch err := unlessAbsent(s.askPlan(ctx)); {
	case err == nil:
	case errtext.OfAnotherSet.In(err):
		return fmt.Errorf("%w\n%s", err, NothingChanged)
	case s.options.Forecast:
		s.o.note("The plan lacks the settings that differ from the files, and what follows from it: %v", err)
	}
	return nil
}

func (s *Set) askPlan(ctx context.Context) (err error) {
	c := s.change()
	c.Options.Forecast = s.options.Forecast
	if s.planned, err = s.o.Client.Declared().Plan(ctx, c, inNoNamespace); err != nil {
		return err
	}
	for _, step := range s.planned.Steps {
		st := s.add(Verb(step.Verb), step.Kind, step.Namespace, step.Name, nil)
		st.What = strings.TrimSpace(st.What)
		if step.Note != "" {
			st.What += ": " + step.Note
		}
		st.Diff, st.fields, st.JobDiff = strings.Join(seq.Map(step.Fields, kinds.Field.String), "\n"), step.Fields, step.Job
		st.Declared, st.Joins = true, step.Joins
	}
	return nil
}

// applyDeclared commits what planDeclared has planned.
func (s *Set) applyDeclared(ctx context.Context) (err error) {
	for _, st := range seq.Select(s.allSteps(), func(st *Step) bool { return st.first != nil }) {
		if err := st.first(ctx); err != nil {
			return interrupted(st.What, err)
		}
	}
	if !s.planned.Writes {
		s.begun = s.planned
		return nil
	}
	c := s.change()
	c.Options.Digest = s.planned.Digest
	s.begun, err = s.o.Client.Declared().Apply(ctx, c, inNoNamespace)
	if slices.Contains([]model.Code{model.CodeInvalid, model.CodeConflict, model.CodeDenied}, model.CodeOf(err)) {
		return fmt.Errorf("%w\n%s", err, NothingChanged)
	}
	if err != nil {
		return fmt.Errorf("%w; either all of the change is made or none: run the command again", err)
	}
	for _, text := range s.begun.Notes {
		s.o.note("%s", text)
	}
	for _, text := range s.begun.Warnings {
		if !slices.Contains(s.planned.Warnings, text) {
			s.o.warn("%s", text)
		}
	}
	return nil
}

// Effects returns what follows from the plan, or nil if that is nothing or was not asked for.
func (s *Set) Effects() *kinds.Effects { return cmp.Or(s.planned, &kinds.Result{}).Effects }

// Begun returns what CarryOut has begun, if the files have blocks. Otherwise it returns nil, and the steps say it.
func (s *Set) Begun() *kinds.Result { return s.begun }

// Digest identifies the finished plan.
func (s *Set) Digest() string { return s.digest }

// computeDigest hashes the files, and the versions of the objects that they change. It has no converted jobs,
// which may differ between a plan and its apply, because that pulls images to read their ports and volumes.
func (s *Set) computeDigest() string {
	sum := sha256.New()
	encoder := json.NewEncoder(sum) // neither encoding nor hashing can fail
	if in := s.options.upload; in != nil {
		files := *in
		files.Digest = ""
		_ = encoder.Encode(files)
	} else {
		for _, part := range s.parts() {
			for _, source := range slices.Concat(part.bundle.Sources[convert.Compose], part.bundle.Sources[convert.Kubernetes]) {
				_ = encoder.Encode(source.Data)
			}
		}
		for _, l := range seq.Select(s.bundle.jobs, func(l *JobFile) bool { return !l.converted }) {
			_ = encoder.Encode(l.Job)
		}
		_ = encoder.Encode(seq.Map(s.bundle.Policies, func(p *convert.Policy) any { return p.Policy }))
	}
	fmt.Fprintf(sum, "%q %q\n", namespaceOf(s.o), s.options.Set)
	for _, st := range seq.Select(s.shown, func(st *Step) bool { return !st.Declared }) {
		fmt.Fprintf(sum, "%s %s %q %q %d %q\n", st.Verb, st.kind, st.namespace, st.name, st.index, st.Diff)
	}
	if s.planned != nil && (s.isDeclared() || s.options.upload == nil) { // it stands for the values of secrets, which an upload has itself
		fmt.Fprintln(sum, s.planned.Digest)
	}
	return fmt.Sprintf("%.12x", sum.Sum(nil))
}
