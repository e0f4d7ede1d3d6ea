package notify

import (
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model/alert"
)

func TestTelegramIsOnePreformattedText(t *testing.T) {
	m := message(500)
	m.Region = "😀" // four bytes, and two units of UTF-16
	body, _ := telegram(url.Values{"chat_id": {"-5"}}, m)
	var got struct {
		Chat     string `json:"chat_id"`
		Text     string
		Entities []struct {
			Type           string
			Offset, Length int
		}
	}
	if err := json.Unmarshal(body, &got); err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("[{pre 0 %d}]", len(got.Text)-2); fmt.Sprint(got.Entities) != want || got.Chat != "-5" || len(got.Text) > 4096 {
		t.Errorf("got %v for chat %s and %d bytes, want %s for -5 and at most 4096", got.Entities, got.Chat, len(got.Text), want)
	}
}

func TestTeamsAndMattermostHaveNoMarkup(t *testing.T) {
	for _, count := range []int{1, 10, 500} {
		m := message(count)
		for _, a := range m.Alerts {
			a.Cause = "{{{DATE(2020-01-01T00:00:00Z)}}" + strings.Repeat("<", 450)
		}
		_, body := capture(t, alert.Receiver{Kind: alert.Teams}, m)
		text := string(body)
		if len(text) > 28_000 || strings.Contains(text, "{{") || strings.Contains(text, `"TextBlock"`) || !strings.Contains(text, "Cause: ") {
			t.Errorf("got %d bytes, want a cause in at most 28,000, without functions and Markdown: %.500s", len(text), text)
		}
		_, body = capture(t, alert.Receiver{Kind: alert.Mattermost}, m)
		if got := strings.Count(string(body), "`"); got != 6 {
			t.Errorf("got %d backticks, want the 6 of one code block", got)
		}
	}
}

func TestPagerDutyResolvesWhatItTriggered(t *testing.T) {
	for status, want := range map[string]string{alert.Firing: "{key trigger 0 {critical}}", alert.Resolved: "{key resolve 0 {}}", Test: "{key resolve id {}}"} {
		m := message(1)
		m.Status = status
		if status == Test {
			m.Alerts = nil
		}
		_, last := capture(t, alert.Receiver{Kind: alert.PagerDuty, Secret: "key"}, m)
		var got struct {
			Key     string `json:"routing_key"`
			Action  string `json:"event_action"`
			ID      string `json:"dedup_key"`
			Payload struct{ Severity string }
		}
		if err := json.Unmarshal(last, &got); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, %v, want %s", status, got, err, want)
		}
	}
}

func TestAPrivateReceiverGivesItsReasonWithoutSecrets(t *testing.T) {
	const key = "hush0123456789abcdef"
	for name, answer := range map[string]func(*http.Request) string{
		"URL": func(r *http.Request) string { return r.Host + r.URL.String() },
		"escaped": func(r *http.Request) string {
			return url.QueryEscape(r.URL.Path) + html.EscapeString(r.URL.Query().Get("sig"))
		},
		"login":           func(r *http.Request) string { return fmt.Sprint(r.BasicAuth()) + r.Header.Get("Authorization") },
		"part of the key": func(*http.Request) string { return key[:12] + "..." },
	} {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, "<html><style>p {}</style><p>no such\n\x1bchannel</p>"+answer(r), http.StatusBadRequest)
		}))
		address := strings.Replace(server.URL, "//", "//me:hush%221@", 1) + "/bot1:hush-2/x?sig=hush%263"
		r, err := Prepare(alert.Receiver{Kind: alert.Ntfy, URL: address, CA: authorityOf(server)})
		if err != nil {
			t.Fatal(err)
		}
		r.Kind, r.Secret = alert.PagerDuty, key
		got := fmt.Sprint(Send(t.Context(), &r, message(1)))
		server.Close()
		if !strings.Contains(got, "400 Bad Request (no such channel") || strings.Contains(got, "hush") || strings.Contains(got, "bWU6") {
			t.Errorf("%s: got %q, want the reason and no secret", name, got)
		}
	}
}

func TestAMailServerMayScanForMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		go func() {
			c := textproto.NewConn(server)
			for _, reply := range []string{"220 hello", "250 hello", "250 sender", "250 recipient"} {
				_ = c.PrintfLine("%s", reply)
				_, _ = c.ReadLine()
			}
			_ = c.PrintfLine("354 go on")
			_, _ = c.ReadDotBytes()
			time.Sleep(5 * time.Minute)
			_ = c.PrintfLine("250 clean")
			_, _ = io.Copy(io.Discard, server)
		}()
		s := &session{url: &url.URL{Scheme: withoutTLS}, receiver: &alert.Receiver{From: "a@x", To: []string{"b@x"}}, message: message(1)}
		if err := converse(t.Context(), client, time.Now().Add(Timeout), s); err != nil {
			t.Error(err)
		}
	})
}
