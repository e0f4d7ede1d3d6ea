// This file is the block in which a group says how many of its instances have to stay
// available, whoever wants some to leave: drains, updates, preemption, rebalancing. It is part
// of the model: pure data and rules. What counts as available is in sched/disruption.
//
// Contract: exactly one of the two attributes is set: a number of instances, or a share of
// the group's count in percent. Shares are rounded up, both of them, as a Kubernetes
// PodDisruptionBudget does.
//
// Example:
//
//	b := &Budget{MaxUnavailable: "25%"}
//	b.Keeps(10) // 7

package model

import (
	"strconv"
	"strings"
)

// Budget is the disruption_budget block.
type Budget struct {
	MaxUnavailable string // "1" or "25%"
	MinAvailable   string
}

// Keeps is how many of a group of count instances have to stay available: more than count
// if it asks for that. A budget with a fault keeps nothing.
func (b *Budget) Keeps(count int) int {
	if b == nil || count <= 0 {
		return 0
	}
	if b.MinAvailable != "" {
		n, _ := budgetAmount(b.MinAvailable, count)
		return n
	}
	n, ok := budgetAmount(b.MaxUnavailable, count)
	if !ok {
		return 0
	}
	return max(0, count-n)
}

// budgetAmount is what a text means of a count; false when it means nothing.
func budgetAmount(text string, count int) (int, bool) {
	digits, share := strings.CutSuffix(text, "%")
	n, err := strconv.ParseUint(digits, 10, 31)
	switch {
	case err != nil || share && n > 100:
		return 0, false
	case share:
		return (count*int(n) + 99) / 100, true
	}
	return int(n), true
}

// AttrProblem is a fault; Attr is "" for one of the whole block.
type AttrProblem struct{ Attr, Message, Hint string }

// Problems finds what is wrong with a budget by itself.
func (b *Budget) Problems() []AttrProblem {
	const hint = `a number of instances, such as 1, or a share of count, such as "25%"`
	switch {
	case b.MaxUnavailable != "" && b.MinAvailable != "":
		return []AttrProblem{{"", "max_unavailable and min_available cannot both be set", "each of them alone says it all: delete one"}}
	case b.MaxUnavailable == "" && b.MinAvailable == "":
		return []AttrProblem{{"", "it says nothing", "max_unavailable = 1, or min_available"}}
	}
	name, text := "max_unavailable", b.MaxUnavailable
	if text == "" {
		name, text = "min_available", b.MinAvailable
	}
	if _, ok := budgetAmount(text, 1); ok {
		return nil
	}
	if n, err := strconv.ParseUint(strings.TrimSuffix(text, "%"), 10, 63); err == nil && n > 100 && strings.HasSuffix(text, "%") {
		return []AttrProblem{{name, strconv.Quote(text) + " is more than all instances", `at most "100%"`}}
	}
	return []AttrProblem{{name, strconv.Quote(text) + " is not an amount", hint}}
}
