package base

import "github.com/steppe-project/steppe/api"

// SayLowering says what the way back to the previous release costs, and reports whether it costs anything.
func (o *IO) SayLowering(l *api.Lowering) bool {
	list := func(title string, items []string) {
		if len(items) > 0 {
			o.Say("%s", title)
		}
		for _, item := range items {
			o.Say("  - %s", Clean(item))
		}
	}
	list("Going back keeps all that was written since the upgrade, except:", l.Drops)
	list("These gaps open again:", l.Opens)
	return len(l.Drops)+len(l.Opens) > 0
}
