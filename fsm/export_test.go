package fsm

import "github.com/steppe-project/steppe/model/feature"

// BlankCommands returns an empty command of each kind.
func BlankCommands() map[Kind]Body {
	all := map[Kind]Body{}
	for number, k := range kinds {
		all[number] = blank(k.command).(Body)
	}
	return all
}

// Rules is the number of rules that came with a feature level.
const Rules = len(since)

// AlwaysFollow has a rule hold at every level, until restore is called. It returns the rule's own level.
func AlwaysFollow(rule int) (level feature.Level, restore func()) {
	level, since[rule] = since[rule], 0
	return level, func() { since[rule] = level }
}
