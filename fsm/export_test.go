package fsm

// BlankCommands returns an empty command of each kind.
func BlankCommands() map[Kind]Body {
	all := map[Kind]Body{}
	for number, k := range kinds {
		all[number] = blank(k.command).(Body)
	}
	return all
}
