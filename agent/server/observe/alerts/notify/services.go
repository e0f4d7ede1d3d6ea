package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

const (
	telegramLimit   = 4096
	mattermostLimit = 4000
	// teamsLimit keeps a card below 28 KB, even if JSON needs six bytes for each character.
	teamsLimit = 3500
	// perMessage bounds the alerts of one message.
	perMessage = 500
)

// MostAlerts returns how many alerts one message to a receiver may contain. PagerDuty needs a message per alert, because it
// resolves each alert by its own key.
func MostAlerts(r *alert.Receiver) int {
	if r.Kind == alert.PagerDuty {
		return 1
	}
	return perMessage
}

// telegram marks the whole text as preformatted, because Telegram detects mentions, commands and links even in plain text.
func telegram(query url.Values, m *Message) ([]byte, error) {
	head := m.title() + "\n\n"
	text := head + m.body(telegramLimit-len(head), verbatim)
	request := map[string]any{
		"text":                 text,
		"entities":             []any{map[string]any{"type": "pre", "offset": 0, "length": len(utf16.Encode([]rune(text)))}},
		"link_preview_options": map[string]any{"is_disabled": true},
	}
	for name := range query {
		request[name] = query.Get(name)
	}
	return json.Marshal(request)
}

// teams formats a message as an Adaptive Card for Microsoft Teams. Unlike a TextBlock, a TextRun does not interpret Markdown,
// but it does evaluate functions such as {{DATE()}}.
func teams(m *Message) ([]byte, error) {
	escape := strings.NewReplacer("{", "{\u200b").Replace
	paragraph := func(text, weight string) any {
		run := map[string]any{"type": "TextRun", "text": text, "weight": weight}
		return map[string]any{"type": "RichTextBlock", "inlines": []any{run}}
	}
	body := []any{paragraph(escape(m.title()), "bolder")}
	for line := range strings.SplitSeq(m.body(teamsLimit, escape), "\n") {
		if line != "" {
			body = append(body, paragraph(line, "default"))
		}
	}
	card := map[string]any{"type": "AdaptiveCard", "$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "version": "1.2", "body": body}
	return json.Marshal(map[string]any{
		"type":        "message",
		"attachments": []any{map[string]any{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}},
	})
}

// pagerDuty is an event of the Events API v2. The message has one alert, or none if it is a test.
func pagerDuty(key string, m *Message) ([]byte, error) {
	event := map[string]any{"routing_key": key, "event_action": "trigger", "dedup_key": m.ID, "client": "Steppe"}
	payload := map[string]any{"summary": m.title(), "source": "steppe " + cmp.Or(m.Region, model.DefaultRegion), "severity": "info"}
	if len(m.Alerts) > 0 {
		a := m.Alerts[0]
		event["dedup_key"] = a.ID
		payload["summary"] = m.title() + ": " + a.Cause // together they stay below PagerDuty's limit of 1,024 characters
		payload["severity"] = a.Severity
		payload["timestamp"] = time.Unix(0, a.StartedAt).UTC().Format(time.RFC3339)
		payload["class"] = a.Kind
		payload["component"] = a.Subject
		payload["custom_details"] = map[string]string{"namespace": a.Namespace, "cause": a.Cause, "next": a.Next}
	}
	if m.Status == alert.Resolved {
		event["event_action"] = "resolve"
	} else {
		event["payload"] = payload
	}
	return json.Marshal(event)
}

// testPagerDuty opens an incident, and resolves it again.
func testPagerDuty(ctx context.Context, r *alert.Receiver, m *Message) error {
	if err := sendHTTP(ctx, r, m); err != nil {
		return err
	}
	return sendHTTP(ctx, r, &Message{ID: m.ID, Status: alert.Resolved})
}
