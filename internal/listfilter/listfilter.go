// Package listfilter evaluates the filter expression of a list, within limits on what that may cost.
package listfilter

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-bexpr"
	"github.com/hashicorp/go-bexpr/grammar"

	"github.com/steppe-project/steppe/model"
)

const (
	// MaxBytes bounds the length of a filter expression. Real ones are a few dozen bytes long.
	MaxBytes = 16 << 10
	// maxFilterSteps bounds the work of parsing a filter: nested parentheses make
	// the parser's work grow exponentially.
	maxFilterSteps = 100_000
	// maxFilterTime bounds filtering one list. A million rows take a few seconds.
	maxFilterTime = 15 * time.Second
)

// Filter selects the rows of one list. A nil Filter selects all.
type Filter struct {
	evaluator *bexpr.Evaluator
	deadline  time.Time
	// Selectors are the paths from a row to the fields that the expression names.
	Selectors [][]string
}

// New compiles an expression. It returns nil for an empty one.
func New(expression string) (*Filter, error) {
	if expression == "" {
		return nil, nil
	}
	if len(expression) > MaxBytes {
		return nil, model.Errorf(model.CodeInvalid, "failed to read filter expression: longer than %d bytes", MaxBytes)
	}
	evaluator, err := bexpr.CreateEvaluator(expression, bexpr.WithMaxExpressions(maxFilterSteps))
	var cost filterCost
	if err == nil {
		err = cost.check(expression)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "failed to read filter expression: %w", err)
	}
	return &Filter{evaluator, time.Now().Add(maxFilterTime), cost.selectors}, nil
}

// Matches reports whether the expression selects a row.
func (f *Filter) Matches(row any) (bool, error) {
	if f == nil {
		return true, nil
	}
	if time.Now().After(f.deadline) {
		return false, model.Errorf(model.CodeInvalid, "the filter takes longer than %s: make it simpler, or narrow the list with prefix or namespace",
			maxFilterTime)
	}
	matches, err := f.evaluator.Evaluate(row)
	if err != nil {
		return false, model.Errorf(model.CodeInvalid, "failed to read result page: %w", err)
	}
	return matches, nil
}

// check refuses a filter that would be too expensive to evaluate on even one row. It parses the text
// again, because the evaluator does not expose its tree.
func (c *filterCost) check(text string) error {
	tree, err := grammar.Parse("", []byte(text), grammar.MaxExpressions(maxFilterSteps))
	if err != nil {
		return err
	}
	return c.add(tree, nil)
}

// filterCost accumulates the total size of a filter's regular expressions, and its selectors outside of loops.
type filterCost struct {
	patterns  int
	selectors [][]string
}

// add adds the cost of an expression. loop holds the names bound by the innermost enclosing "any" or "all".
func (c *filterCost) add(expr any, loop []string) error {
	switch x := expr.(type) {
	case *grammar.UnaryExpression:
		return c.add(x.Operand, loop)
	case *grammar.BinaryExpression:
		if err := c.add(x.Left, loop); err != nil {
			return err
		}
		return c.add(x.Right, loop)
	case *grammar.CollectionExpression:
		// A nested loop over a field of the outer loop's element visits each value once. Any other nested loop
		// multiplies the cost.
		if loop != nil && (len(x.Selector.Path) == 0 || !slices.Contains(loop, x.Selector.Path[0])) {
			return fmt.Errorf("any or all over %s is nested in another, but does not range over a part of its element: move it outside", x.Selector)
		}
		if loop == nil {
			c.selectors = append(c.selectors, x.Selector.Path)
		}
		names := []string{x.NameBinding.Default, x.NameBinding.Index, x.NameBinding.Value}
		return c.add(x.Inner, names)
	case *grammar.MatchExpression:
		if loop == nil {
			c.selectors = append(c.selectors, x.Selector.Path)
		}
		if x.Operator == grammar.MatchMatches || x.Operator == grammar.MatchNotMatches {
			return c.addPattern(x.Value.Raw)
		}
	}
	return nil
}

func (c *filterCost) addPattern(pattern string) error {
	size, err := model.PatternSize(pattern)
	c.patterns += size
	if err == nil && c.patterns > model.MaxPatternSize {
		return errors.New("its regular expressions are too large together")
	}
	return err
}
