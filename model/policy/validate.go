package policy

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/model"
)

// Limits of a policy.
const (
	MaxName  = 253
	MaxRules = 1024
	// MaxPorts limits the length of a rule's list of ports, and also that of its Except list.
	MaxPorts = 128
	// MaxText bounds each name and selector.
	MaxText = 1024
	// MaxBytes bounds a whole policy, which every node receives.
	MaxBytes = 1 << 20
)

// Validate returns an error for a policy that cannot be stored.
func (p *Policy) Validate() error {
	if !p.Derived() && (!model.PlainName(p.Name, MaxName, "-_.") || strings.Trim(p.Name, ".") == "") {
		return model.Errorf(model.CodeInvalid, "%.300q is not a name for a network policy: use up to %d letters, digits, hyphens, underscores and dots",
			p.Name, MaxName)
	}
	if err := p.check(); err != nil {
		return model.Errorf(model.CodeInvalid, "network policy %q: %w", p.Name, err)
	}
	return nil
}

func (p *Policy) check() error {
	if p.Rules.Inbound == nil && p.Rules.Outbound == nil {
		return fmt.Errorf("it restricts nothing: give it inbound or outbound rules")
	}
	if err := checkTexts("owner", p.Owner); err != nil {
		return err
	}
	if err := checkRule(p.Subject.Rule()); err != nil {
		return fmt.Errorf("subject: %w", err)
	}
	count := 0
	for at, r := range p.EachRule {
		count++
		if count > MaxRules {
			return fmt.Errorf("it has more than %d rules: split it, or select by labels", MaxRules)
		}
		if err := checkRule(r); err != nil {
			return fmt.Errorf("%s: %w", at, err)
		}
	}
	if p.Msgsize() > MaxBytes {
		return fmt.Errorf("it is larger than %d bytes: split it", MaxBytes)
	}
	return nil
}

func checkRule(r *model.NetworkRule) error {
	switch {
	case r == nil:
		return fmt.Errorf("it is null: remove it, or write {} to allow everything")
	case len(r.Ports) > MaxPorts:
		return fmt.Errorf(`ports: there are more than %d: use ranges such as "8000-8100"`, MaxPorts)
	case len(r.Except) > MaxPorts:
		return fmt.Errorf("except: there are more than %d ranges: use larger ones", MaxPorts)
	}
	for _, a := range attributes(r) {
		if err := checkTexts(a.name, a.values...); err != nil {
			return err
		}
	}
	if _, attribute, err := ParseRule(Any, r); err != nil {
		return fmt.Errorf("%s: %w", attribute, err)
	}
	return nil
}

func checkTexts(attribute string, texts ...string) error {
	if slices.ContainsFunc(texts, func(text string) bool { return len(text) > MaxText || strings.ContainsFunc(text, unicode.IsControl) }) {
		return fmt.Errorf("%s: use at most %d bytes, without control characters", attribute, MaxText)
	}
	return nil
}
