package model

import (
	"cmp"
	"regexp/syntax"
)

// Limits on input that is short to write but expensive to process.
const (
	// MaxInstances limits the sum of a job's group counts, since the scheduler examines every instance.
	MaxInstances = 200_000
	// MaxGroupBlocks limits the services, checks, templates, identities and volumes of a group, each counted
	// separately. A node does continuous work for each of them in every instance.
	MaxGroupBlocks = 1000
	// MaxPatternSize limits the compiled size of a regular expression: x{1000} is short, but compiles to a large
	// program.
	MaxPatternSize = 50_000
	// maxPatternBytes limits the length of a pattern, which must be parsed to be measured.
	maxPatternBytes = 32 << 10
	// maxRulesSize limits the total size of a job's constraints, affinities and spreads, including their patterns.
	// Job-level ones count once for each group.
	maxRulesSize = 1_000_000
	// These limits bound the memory needed to decode JSON: a two-byte object can become a struct of a thousand bytes, and any
	// value takes sixteen.
	maxJSONObjects = 100_000
	maxJSONValues  = 1_000_000
)

// CheckSize refuses a job that is too large for the scheduler's memory. Validate checks this too, but the scheduler repeats it
// because an older release may have stored such a job.
func (j *Job) CheckSize() error {
	return cmp.Or(j.checkCounts(), j.checkBlocks(), j.checkRules())
}

func (j *Job) checkCounts() error {
	total := 0
	for _, g := range j.TaskGroups {
		total += g.Count
	}
	if total > MaxInstances {
		return Errorf(CodeInvalid, "the counts of the job's groups add up to %d, and the limit is %d: lower them, or split the job", total, MaxInstances)
	}
	return nil
}

func (j *Job) checkBlocks() error {
	for _, g := range j.TaskGroups {
		if err := g.CheckBlocks(); err != nil {
			return err
		}
	}
	return nil
}

// CheckBlocks rejects a group that is too large for a node to hold in memory. Nodes call it too, because an earlier
// version may have placed such a group.
func (g *TaskGroup) CheckBlocks() error {
	var services, checks, templates, identities int
	countServices := func(list []*Service) {
		services += len(list)
		for _, s := range list {
			checks += len(s.Checks)
		}
	}
	countServices(g.Services)
	for _, t := range g.Tasks {
		countServices(t.Services)
		templates += len(t.Templates)
		identities += len(t.Identities)
	}
	for _, blocks := range []struct {
		kind  string
		count int
	}{{"services", services}, {"checks", checks}, {"templates", templates}, {"identities", identities}, {"volumes", len(g.Volumes)}} {
		if blocks.count > MaxGroupBlocks {
			return Errorf(CodeInvalid, "group %q has %d %s, and the limit is %d: split the group", shorten(g.Name), blocks.count, blocks.kind, MaxGroupBlocks)
		}
	}
	return nil
}

// CheckConstraintsSize returns an error if standalone constraints, which are not part of a job, are too large to compile.
func CheckConstraintsSize(constraints []*Constraint) error {
	return (&Job{TaskGroups: []*TaskGroup{{Constraints: constraints}}}).checkRules()
}

func (j *Job) checkRules() error {
	var rules rulesSize
	rules.add(j.Constraints, j.Affinities, j.Spreads)
	rules.total *= len(j.TaskGroups)
	for _, g := range j.TaskGroups {
		rules.add(g.Constraints, g.Affinities, g.Spreads)
		for _, t := range g.Tasks {
			rules.add(t.Constraints, t.Affinities, nil)
			if t.Resources == nil {
				continue
			}
			for _, d := range t.Resources.Devices {
				rules.add(d.Constraints, d.Affinities, nil)
			}
		}
	}
	if rules.err == nil && rules.total > maxRulesSize {
		return Errorf(CodeInvalid, "the constraints, affinities and spreads are too large together: use fewer or shorter ones")
	}
	return rules.err
}

// rulesSize adds up the sizes of constraints, affinities and spreads. It stops once the limit is exceeded.
type rulesSize struct {
	total int
	err   error
}

// ruleSize is the fixed cost of one constraint, affinity or spread, excluding its text, in the units of PatternSize.
const ruleSize = 10

func (r *rulesSize) add(constraints []*Constraint, affinities []*Affinity, spreads []*Spread) {
	for _, c := range constraints {
		if c != nil { // nil is rejected elsewhere
			r.addRule(c.Operand, c.RTarget)
		}
	}
	for _, a := range affinities {
		r.addRule(a.Operand, a.RTarget)
	}
	for _, s := range spreads {
		r.total += ruleSize + len(s.SpreadTarget)
	}
}

func (r *rulesSize) addRule(operator, value string) {
	r.total += ruleSize + len(value)/ruleSize
	if operator != OperatorRegexp || r.err != nil || r.total > maxRulesSize {
		return
	}
	size, err := PatternSize(value)
	r.total += size
	r.err = err
}

// PatternSize estimates the number of instructions that a regular expression compiles to, without compiling it. It returns an
// error if that exceeds MaxPatternSize. Syntax errors are not reported here.
func PatternSize(pattern string) (int, error) {
	size := MaxPatternSize + 1
	if len(pattern) <= maxPatternBytes {
		tree, err := syntax.Parse(pattern, syntax.Perl)
		if err != nil {
			return len(pattern), nil
		}
		size = programSize(tree)
	}
	if size > MaxPatternSize {
		return 0, Errorf(CodeInvalid, "the regular expression %q is too large: the limit is %d KiB, and %d steps with its repetitions written out",
			shorten(pattern), maxPatternBytes>>10, MaxPatternSize)
	}
	return size, nil
}

func programSize(tree *syntax.Regexp) int {
	size := 0
	for _, sub := range tree.Sub {
		size += programSize(sub)
	}
	switch tree.Op {
	case syntax.OpRepeat:
		return 1 + size*max(1, tree.Min, tree.Max)
	case syntax.OpLiteral:
		return len(tree.Rune)
	}
	return 1 + size + len(tree.Rune)/ruleSize // a character class also stores a table of ranges
}

// JSONCount is the number of objects and values in a JSON text.
type JSONCount struct{ Objects, Values int }

// CountJSON counts the objects and values in a JSON text without decoding it. Object keys are not counted.
func CountJSON(data []byte) JSONCount {
	var count JSONCount
	eachJSONMark(data, func(_ int, mark byte) bool {
		if mark == '{' {
			count.Objects++
		}
		if mark == '{' || mark == '[' || mark == ',' {
			count.Values++
		}
		return true
	})
	return count
}

// Check refuses a text that would take too much memory when it is decoded.
func (c JSONCount) Check() error {
	if c.Objects > maxJSONObjects || c.Values > maxJSONValues {
		return Errorf(CodeInvalid, "the JSON has %d objects and %d values, and the limits are %d and %d", c.Objects, c.Values, maxJSONObjects, maxJSONValues)
	}
	return nil
}

// eachJSONMark visits the brackets and commas outside strings, until visit returns false.
func eachJSONMark(data []byte, visit func(offset int, mark byte) bool) {
	inString := false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '{' || c == '[' || c == '}' || c == ']' || c == ',':
			if !visit(i, c) {
				return
			}
		}
	}
}
