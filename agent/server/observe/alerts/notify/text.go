package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/standing"
)

// maxTitle limits the bytes of a title.
const maxTitle = 200

// critical reports whether the message announces that a critical alert has started firing.
func (m *Message) critical() bool {
	return m.Status == alert.Firing && slices.ContainsFunc(m.Alerts, func(a *alert.Alert) bool { return a.Severity == alert.Critical })
}

// title is one line that sums up the message.
func (m *Message) title() string {
	prefix := "Steppe"
	if m.Region != "" && m.Region != model.DefaultRegion {
		prefix += " " + m.Region
	}
	what := "this is a test"
	if len(m.Alerts) == 1 {
		what = headline(m.Alerts[0])
	} else if len(m.Alerts) > 1 {
		counts := map[string]int{}
		for _, a := range m.Alerts {
			counts[a.Kind]++
		}
		var parts []string
		for _, kind := range alert.Kinds {
			if counts[kind] > 0 {
				parts = append(parts, fmt.Sprintf("%d %s", counts[kind], kind))
			}
		}
		what = fmt.Sprintf("%d alerts (%s)", len(m.Alerts), strings.Join(parts, ", "))
	}
	return alert.Line(fmt.Sprintf("[%s] %s: %s", prefix, strings.ToUpper(m.Status), what), maxTitle)
}

func headline(a *alert.Alert) string {
	text := a.Kind + ", " + a.Subject
	if a.Namespace != "" && a.Namespace != model.DefaultNamespace {
		text += " in namespace " + a.Namespace
	}
	return text
}

// entry describes one alert of the message.
func (m *Message) entry(a *alert.Alert, details bool) string {
	text := fmt.Sprintf("%s: %s (%.8s)\n", a.Severity, headline(a), a.ID)
	switch {
	case !details:
		return text
	case m.Status == alert.Resolved:
		return text + fmt.Sprintf("Ended after %s: %s\n\n", standing.Age(time.Duration(a.EndedAt-a.StartedAt)), cmp.Or(a.EndReason, "the problem is gone"))
	}
	return text + fmt.Sprintf("Cause: %s\nNext: %s\n\n", a.Cause, a.Next)
}

// body formats the alerts in at most limit bytes. It lists them first, starting with the critical ones, and uses any remaining
// space for their details. The limit applies to the text after escape has been applied.
func (m *Message) body(limit int, escape func(string) string) string {
	if len(m.Alerts) == 0 {
		return "Alerts of this cluster arrive here."
	}
	alerts := slices.SortedStableFunc(slices.Values(m.Alerts), func(a, b *alert.Alert) int {
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Subject, b.Subject))
	})
	entries := make([]string, len(alerts))
	room := limit
	for i, a := range alerts {
		entries[i] = escape(m.entry(a, false))
		room -= len(entries[i])
	}
	if room < 0 {
		return shortened(entries, escape(m.entry(alerts[0], true)), limit)
	}
	for i, a := range alerts {
		if long := escape(m.entry(a, true)); len(long)-len(entries[i]) <= room {
			room -= len(long) - len(entries[i])
			entries[i] = long
		}
	}
	return strings.TrimSpace(strings.Join(entries, ""))
}

// shortened joins as many entries as fit into limit bytes, followed by a count of the rest. The text in detailed replaces the
// first entry if it fits.
func shortened(entries []string, detailed string, limit int) string {
	const rest = "... and %d more: steppe alert list -all"
	limit -= len(rest) + 8
	if len(detailed) <= limit {
		entries[0] = detailed
	}
	var b strings.Builder
	for i, text := range entries {
		if b.Len()+len(text) > limit {
			fmt.Fprintf(&b, rest, len(entries)-i)
			break
		}
		b.WriteString(text)
	}
	return b.String()
}

func verbatim(text string) string { return text }
