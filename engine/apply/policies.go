package apply

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	policyKind = "network policy"
	// PolicyEnding marks the files in which steppe convert writes policies for steppe apply.
	PolicyEnding = ".network-policy.json"
)

// networkIndex asks the cluster about its network, at most once and only if that is needed.
type networkIndex struct {
	policies func() ([]*policy.Policy, error)
	state    func() convert.Network
}

func newNetworkIndex(ctx context.Context, o *Session) *networkIndex {
	x := &networkIndex{}
	x.policies = sync.OnceValues(func() ([]*policy.Policy, error) {
		return o.Client.Network().Policies(ctx, &api.Query{Namespace: model.AllNamespaces})
	})
	x.state = sync.OnceValue(func() convert.Network {
		if o.Client == nil {
			return convert.NetworkUnknown
		}
		status, err := o.Client.Network().Status(ctx)
		if err == nil && !status.Config.InUse() {
			return convert.NetworkOff
		}
		if err != nil { // there is no agent, or the token may not read nodes
			return convert.NetworkUnknown
		}
		return convert.NetworkOn
	})
	return x
}

// addPolicy reads a policy's file.
func (b *Bundle) addPolicy(o *Session, source convert.Source) error {
	p := &convert.Policy{From: convert.Place{File: source.Name, Line: 1}}
	decoder := json.NewDecoder(bytes.NewReader(source.Data))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(&p.Policy)
	if err == nil && decoder.More() {
		err = fmt.Errorf("more follows the first object")
	}
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%s: %w; it must be the JSON of a network policy, as steppe convert -o writes it", source.Name, err)
	}
	if err := p.Validate(); err != nil {
		return model.Errorf(model.CodeInvalid, "%s: %w", source.Name, err)
	}
	p.Namespace = cmp.Or(p.Namespace, namespaceOf(o))
	b.Policies = append(b.Policies, p)
	return nil
}

// PolicyFile returns the text that addPolicy reads.
func PolicyFile(p *convert.Policy) ([]byte, error) {
	spec := map[string]any{"Name": p.Name, "Subject": p.Subject, "Rules": p.Rules}
	if p.Namespace != model.DefaultNamespace {
		spec["Namespace"] = p.Namespace
	}
	data, err := json.MarshalIndent(spec, "", "  ")
	return append(data, '\n'), err
}

// policies adds the steps that write the policies of the files.
func (s *Set) policies(b *Bundle) error {
	if len(b.Policies) == 0 {
		return nil
	}
	if b.network.state() == convert.NetworkOff {
		return model.Errorf(model.CodeConflict, "%s: a network policy needs the cluster's network, which is not on: %s, or delete the file",
			b.Policies[0].From, convert.EnableNetwork)
	}
	stored, err := b.network.policies()
	if unlessAbsent(err) != nil {
		return fmt.Errorf("reading the network policies: %w", err)
	}
	have := map[string]*policy.Policy{}
	for _, p := range stored {
		have[p.Key()] = p
	}
	seen := map[string]*convert.Policy{}
	for _, p := range b.Policies {
		if other := seen[p.Key()]; other != nil {
			return model.Errorf(model.CodeInvalid, "%s: the network policy %q comes from %s already: rename one", p.From, p.Name, other.From)
		}
		seen[p.Key()] = p
		if err := s.policy(b, p, have[p.Key()]); err != nil {
			return err
		}
	}
	return nil
}

// policy adds the step for one policy. have is the stored one, or nil.
func (s *Set) policy(b *Bundle, p *convert.Policy, have *policy.Policy) error {
	p.Owner = s.name()
	if s.earlierPolicies[p] && have == nil { // it was left out while the network was off
		return nil
	} else if s.earlierPolicies[p] {
		p.Owner = have.Owner
	}
	diff := keysDiff(policyLines(have), policyLines(&p.Policy))
	// A Compose service's policy belongs to its job, whose set membership is checked separately.
	foreign := have != nil && have.Owner != p.Owner && !p.OfService()
	if foreign && have.Owner == "" && s.hasObject(p) { // the policy was created with kubectl
		foreign = false
	}
	switch {
	case diff == "" && (foreign && !s.options.Force || have.Owner == p.Owner):
		s.add(VerbUnchanged, policyKind, p.Namespace, p.Name, nil)
		return nil
	case foreign && !s.options.Force && have.Owner == "":
		return model.Errorf(model.CodeConflict, "%s: another network policy is called %q: rename this one, or replace the other with -force", p.From, p.Name)
	case foreign && !s.options.Force:
		return model.Errorf(model.CodeConflict, "%s: the network policy %q belongs to the set %q, not %q: rename it, or take it over with -force",
			p.From, p.Name, path.Base(have.Owner), s.options.Set)
	}
	st := s.add(VerbCreate, policyKind, p.Namespace, p.Name, &api.ObjectsWrite{Policies: []policy.Policy{p.Policy}})
	st.Diff = diff
	if have != nil {
		st.Verb, st.index = VerbUpdate, have.ModifyIndex
	}
	if p.Optional && b.network.state() == convert.NetworkUnknown { // the token cannot see whether the network is off
		st.excuse, st.without = model.CodeConflict, p.From.String()+": the network policy is left out"
	}
	return nil
}

// hasObject reports whether a policy comes from a NetworkPolicy that is both in the cluster and in the files.
func (s *Set) hasObject(p *convert.Policy) bool {
	path := kube.RecordPath("NetworkPolicy", p.Name)
	inFiles := func(v *model.Variable) bool { return v.Namespace == p.Namespace && v.Path == path }
	return s.objects.find(p.Namespace, path) != nil && slices.ContainsFunc(s.records, inFiles)
}

func policyLines(p *policy.Policy) map[string]bool {
	if p == nil {
		return nil
	}
	lines := map[string]bool{"for " + p.Subject.String(): true}
	for _, d := range []policy.Direction{policy.Inbound, policy.Outbound} {
		if d.Of(&p.Rules) != nil {
			lines[d.String()+" is restricted"] = true
		}
	}
	for place, r := range p.EachRule {
		lines[place.Direction.String()+": "+policy.Text(r)] = true
	}
	return lines
}

// leftPolicies adds the steps for previously applied network policies that are no longer in the files. Call it after adding the jobs' steps.
func (s *Set) leftPolicies(b *Bundle) error {
	stored, err := b.network.policies()
	if unlessAbsent(err) != nil && b.network.state() == convert.NetworkOn {
		return fmt.Errorf("reading the network policies: %w", err)
	}
	wanted := map[string]bool{}
	for _, p := range b.Policies {
		wanted[p.Key()] = true
	}
	addsJob := slices.ContainsFunc(s.steps, func(st *Step) bool { return st.Verb == VerbCreate && st.Job != nil })
	for _, p := range stored {
		own := p.Owner == s.name()
		isWanted := wanted[p.Key()] || b.declares(kinds.Key{Kind: kinds.KindNetworkPolicy, Namespace: p.Namespace, Name: p.Name})
		if isWanted || !own && !p.OfService() || b.network.state() == convert.NetworkOff {
			continue
		}
		remove := &api.ObjectsWrite{DeletePolicies: []model.NamespacedID{{Namespace: p.Namespace, ID: p.Name}}}
		if p.OfService() && s.outlives(p) {
			s.add(VerbRemove, policyKind, p.Namespace, p.Name, remove).index = p.ModifyIndex
		} else if own && (!p.OfService() || s.place == nil) {
			s.left(policyKind, p.Namespace, p.Name, true, remove)
		} else if own && addsJob && !slices.ContainsFunc(b.Dormant, func(job *model.Job) bool { return job.ID == p.Subject.Job }) {
			s.o.warn("%s is not in these files, so its networks do not let in the new services: apply all of the project's files together", p.Subject.Job)
		}
	}
	return nil
}

// outlives reports whether the network policy generated for a Compose service would now apply to a job that it was not meant
// for. Such a policy is not declared in any file, so it is removed even without -prune.
func (s *Set) outlives(p *policy.Policy) bool {
	st := s.stepOf("job", p.Namespace, p.Subject.Job)
	if st == nil {
		return false
	}
	ofProject := st.source != nil && st.source.converted && verdict.IsCompose(st.source.Job)
	return ofProject || st.Verb == VerbRemove || st.Verb == VerbCreate && p.Owner != s.name()
}

// label adds the step that gives an existing namespace the labels of its manifest. Its other meta stays.
func (s *Set) label(have *tenancy.Namespace, labels map[string]string) {
	meta := map[string]string{}
	maps.Copy(meta, have.Meta)
	var lines []string
	for _, key := range seq.SortedKeys(labels) {
		if old, was := meta[key]; !was || old != labels[key] {
			lines = append(lines, "+ "+key+"="+labels[key])
		}
		meta[key] = labels[key]
	}
	if lines == nil {
		return
	}
	have.Meta = meta
	st := s.add(VerbUpdate, "namespace", "", have.Name, &api.ObjectsWrite{Namespaces: []*tenancy.Namespace{have}})
	st.excuse = model.CodeDenied // skip this step if denied, so a jobs-only token can apply the rest
	st.without = fmt.Sprintf("namespace %q does not get its labels, so no network policy selects it by them", have.Name)
	st.Diff = strings.Join(lines, "\n")
}
