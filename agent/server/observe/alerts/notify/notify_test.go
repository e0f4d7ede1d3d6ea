package notify

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model/alert"
)

const (
	hostile = "<!channel> @everyone ``` *x* <a href=x> =?utf-8?q?=0D=0A?=\r\nBcc: x@example.com\r\n.\r\n\x1b[31m\u202e"
	secret  = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
)

func message(count int) *Message {
	m := &Message{ID: "id", Status: alert.Firing}
	for i := range count {
		text := alert.Line(hostile, alert.MaxText)
		m.Alerts = append(m.Alerts,
			&alert.Alert{ID: fmt.Sprint(i), Kind: alert.CrashLoop, Severity: alert.Critical, Subject: "job " + text, Cause: text, Next: text})
	}
	return m
}

// capture sends a message to a receiver on loopback, and returns the request.
func capture(t *testing.T, r alert.Receiver, m *Message) (req *http.Request, body []byte) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, got *http.Request) {
		req = got
		body, _ = io.ReadAll(got.Body)
	}))
	r.URL = server.URL + "/topic"
	err := Send(t.Context(), &r, m)
	server.Close()
	if err != nil {
		t.Fatal(err)
	}
	return req, body
}

func TestSignature(t *testing.T) {
	// The test vector of the Standard Webhooks libraries.
	key, err := signingKey(secret)
	if got := sign(key, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`)); err != nil ||
		got != "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=" {
		t.Errorf("signature %s, %v", got, err)
	}
	req, body := capture(t, alert.Receiver{Kind: alert.Webhook, Secret: secret}, message(100))
	var got struct {
		Type string
		Data struct{ Alerts []alert.Alert }
	}
	if err := json.Unmarshal(body, &got); err != nil || got.Type != "alert.firing" || len(got.Data.Alerts) != 100 {
		t.Errorf("%v: %.200s", err, body)
	}
	if h := req.Header; h.Get("webhook-id") != "msg_id" || h.Get("webhook-signature") != sign(key, "msg_id", h.Get("webhook-timestamp"), body) {
		t.Errorf("headers: %v", h)
	}
}

func TestMarkupStaysText(t *testing.T) {
	for _, count := range []int{1, 10, 500} {
		check := func(kind, text string, limit int, banned ...string) {
			t.Helper()
			if len(text) > limit || !strings.Contains(text, "Cause: ") || count == 500 && !strings.Contains(text, " more: ") {
				t.Errorf("%s, %d alerts, %d bytes: %s", kind, count, len(text), text)
			}
			for _, b := range append(banned, "\r", "\x1b", "\u202e", "\nBcc") {
				if strings.Contains(text, b) {
					t.Errorf("%s has %q: %s", kind, b, text)
				}
			}
		}
		var got struct {
			Text, Content string
			Blocks        []struct{ Text struct{ Type, Text string } }
			Mentions      json.RawMessage `json:"allowed_mentions"`
		}
		_, body := capture(t, alert.Receiver{Kind: alert.Slack}, message(count))
		if err := json.Unmarshal(body, &got); err != nil || got.Blocks[1].Text.Type != "plain_text" || strings.Contains(got.Text+got.Blocks[0].Text.Text, "<") {
			t.Fatalf("%v: %s", err, body)
		}
		check("slack", got.Blocks[1].Text.Text, 3000, "<", ">")
		req, body := capture(t, alert.Receiver{Kind: alert.Discord}, message(count))
		if err := json.Unmarshal(body, &got); err != nil || string(got.Mentions) != `{"parse":[]}` ||
			req.URL.RawQuery != "wait=true" || strings.Count(got.Content, "`") != 6 {
			t.Fatalf("%v: %s", err, body)
		}
		check("discord", got.Content, 2000)
		req, body = capture(t, alert.Receiver{Kind: alert.Ntfy, Secret: "tk_1"}, message(count))
		title, err := new(mime.WordDecoder).DecodeHeader(req.Header.Get("X-Title"))
		if err != nil || req.Header.Get("Authorization") != "Bearer tk_1" || req.Header.Get("X-Priority") != "high" {
			t.Fatalf("%v: %v", err, req.Header)
		}
		check("ntfy", title+string(body), 4095+len(title))
	}
}

func TestFailuresNameNoSecret(t *testing.T) {
	hung, giveUp := context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Query().Get("do") {
		case "redirect":
			http.Redirect(w, r, "/hush", http.StatusTemporaryRedirect)
		case "limit":
			w.Header().Set("Retry-After", "1.5")
			http.Error(w, r.URL.String(), http.StatusTooManyRequests)
		case "telegram":
			http.Error(w, `{"ok":false,"parameters":{"retry_after":7}}`, http.StatusTooManyRequests)
		case "hang":
			giveUp()
			_, _ = io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
		case "flood":
			for err := error(nil); err == nil; {
				_, err = w.Write(make([]byte, 1<<16))
			}
		}
	}))
	defer server.Close()
	send := func(ctx context.Context, url, want string) error {
		t.Helper()
		err := Send(ctx, &alert.Receiver{Kind: alert.Slack, URL: url}, message(1))
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "hush") || strings.Contains(text, "127.0.0.1") {
			t.Errorf("%s: %v, want %q", url, err, want)
		}
		return err
	}
	url := server.URL + "/hush?do="
	_ = send(t.Context(), url+"redirect", "redirects are not followed")
	_ = send(t.Context(), url+"flood", "<nil>")
	_ = send(hung, url+"hang", "no answer")
	_ = send(t.Context(), strings.Replace(url, "http", "https", 1), "does not speak TLS")
	if limited := new(RetryError); !errors.As(send(t.Context(), url+"telegram", "429"), &limited) || limited.After != 7*time.Second {
		t.Errorf("pause = %v, want 7s", limited.After)
	}
	if limited := new(RetryError); !errors.As(send(t.Context(), url+"limit", "429"), &limited) || limited.After != 1500*time.Millisecond {
		t.Errorf("pause: %v", limited.After)
	}
}

// mailServer answers one session, and returns the login and the letter.
func mailServer(l net.Listener, config *tls.Config, scheme, offer string) (login, letter string) {
	conn, err := l.Accept()
	if err != nil {
		return "", ""
	}
	defer conn.Close()
	c := textproto.NewConn(conn)
	if scheme == implicitTLS {
		c = textproto.NewConn(tls.Server(conn, config))
	}
	ask := func(reply string) string {
		_ = c.PrintfLine("%s", reply)
		line, _ := c.ReadLine()
		return line
	}
	decode := func(text string) string { plain, _ := base64.StdEncoding.DecodeString(text); return string(plain) }
	for line := ask("220 hello"); line != ""; {
		switch {
		case strings.HasPrefix(line, "EHLO"):
			line = ask("250-hello\r\n" + offer)
		case line == "STARTTLS":
			_ = c.PrintfLine("220 go on")
			c = textproto.NewConn(tls.Server(conn, config))
			line, _ = c.ReadLine()
		case line == "AUTH LOGIN":
			login = "\x00" + decode(ask("334 VXNlcm5hbWU6")) + "\x00" + decode(ask("334 UGFzc3dvcmQ6"))
			line = ask("235 ok")
		case strings.HasPrefix(line, "AUTH PLAIN "):
			login = decode(line[len("AUTH PLAIN "):])
			line = ask("235 ok")
		case strings.HasPrefix(line, "RCPT TO:<5"), strings.HasPrefix(line, "RCPT TO:<4"): // the address is the code
			line = ask(line[len("RCPT TO:<"):][:3] + " not for hush")
		case strings.Count(line, "<") > 1:
			line = ask("501 a name in the envelope")
		case line == "DATA":
			_ = c.PrintfLine("354 go on")
			text, _ := c.ReadDotBytes()
			letter = string(text)
			line = ask("250 ok")
		default:
			line = ask("250 ok")
		}
	}
	return login, letter
}

func authorityOf(server *httptest.Server) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
}

func TestMail(t *testing.T) {
	lender := httptest.NewTLSServer(nil) // of a certificate for 127.0.0.1
	defer lender.Close()
	roots := authorityOf(lender)
	for _, c := range []struct {
		scheme, user, offer string
		roots               string
		failure             string
	}{
		{startTLS, "ops@", "250-STARTTLS\r\n250 AUTH LOGIN", roots, ""},
		{implicitTLS, "ops@", "250 AUTH PLAIN LOGIN", roots, ""},
		{withoutTLS, "", "250 SIZE", "", ""},
		{startTLS, "ops@", "250 AUTH PLAIN", roots, "does not offer STARTTLS"},
		{implicitTLS, "ops@", "250 AUTH PLAIN", "", "unknown authority"},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error)
		r := &alert.Receiver{Name: "mail", URL: c.scheme + "://" + c.user + l.Addr().String(), Secret: "hush", CA: c.roots}
		r.From, r.To = "Bär <a@example.com>", []string{`"Ops, all" <b@example.com>`}
		go func() { done <- sendMail(t.Context(), r, message(1)) }()
		login, text := mailServer(l, lender.TLS, c.scheme, c.offer)
		l.Close()
		err = <-done
		if c.failure != "" {
			if !strings.Contains(fmt.Sprint(err), c.failure) || login != "" {
				t.Errorf("%v: %v, login %q", c, err, login)
			}
			continue
		}
		got, unreadable := mail.ReadMessage(strings.NewReader(text))
		if err != nil || unreadable != nil || (login == "\x00ops\x00hush") != (c.user != "") {
			t.Fatalf("%v: %v, %v, login %q", c, err, unreadable, login)
		}
		if from, want := got.Header.Get("From"), "=?utf-8?q?B=C3=A4r?= <a@example.com>"; from != want {
			t.Errorf("From = %q, want %q", from, want)
		}
		subject, _ := new(mime.WordDecoder).DecodeHeader(got.Header.Get("Subject"))
		body, _ := io.ReadAll(quotedprintable.NewReader(got.Body))
		if got.Header.Get("Bcc") != "" || strings.ContainsAny(subject, "\r\n") || !strings.Contains(string(body), "Next: "+alert.Line(hostile, alert.MaxText)) {
			t.Errorf("%v:\n%s", c, text)
		}
	}
}

func TestRefusedRecipients(t *testing.T) {
	for _, c := range []struct {
		to, want string
		sent     bool
	}{
		{"550@x a@x 450@x", "1 of 3 recipients, and refused 550@x with code 550 (not for ***), 450@x with code 450 (not for ***)", true},
		{"550@x 450@x", "every recipient: 550@x with code 550 (not for ***), 450@x with code 450 (not for ***)", false},
		{"a@x 421@x", "the recipient 421@x with code 421 (not for ***)", false},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error)
		r := &alert.Receiver{Kind: alert.Email, URL: withoutTLS + "://" + l.Addr().String(), Secret: "hush", From: "a@x", To: strings.Fields(c.to)}
		go func() { done <- Send(t.Context(), r, message(1)) }()
		_, text := mailServer(l, nil, withoutTLS, "250 SIZE")
		l.Close()
		if err := <-done; !strings.HasSuffix(fmt.Sprint(err), c.want) || errors.As(err, new(PartialError)) != c.sent || (text != "") != c.sent {
			t.Errorf("%s: %v, and a letter of %d bytes", c.to, err, len(text))
		}
	}
}

func TestDetailsFillTheRoom(t *testing.T) {
	m := message(11)
	name := len(m.entry(m.Alerts[10], false))
	details := len(m.entry(m.Alerts[10], true)) - name
	for want := range 12 {
		limit := 11*name + want*details
		text := m.body(limit, verbatim)
		if len(text) > limit || strings.Count(text, "critical: ") != 11 || strings.Count(text, "\nNext: ") != want {
			t.Errorf("want all names and the details of %d in %d bytes:\n%s", want, limit, text)
		}
	}
}

func TestPrepare(t *testing.T) {
	to := []string{"ops@example.com"}
	for _, c := range []struct {
		in   alert.Receiver
		want string // the kind, or a part of the refusal
	}{
		{alert.Receiver{URL: "https://hooks.slack.com/services/hush"}, "slack"},
		{alert.Receiver{URL: "https://discord.com/api/webhooks/1/hush"}, "discord"},
		{alert.Receiver{URL: "https://ntfy.sh/hush"}, "ntfy"},
		{alert.Receiver{URL: "https://api.telegram.org/bot1:hush/sendMessage?chat_id=-5&message_thread_id=2"}, "telegram"},
		{alert.Receiver{URL: "https://api.telegram.org/bot1:hush/sendMessage?chat_id=5&parse_mode=HTML"}, "the URL for Telegram"},
		{alert.Receiver{URL: "https://a.environment.api.powerplatform.com:443/powerautomate?sig=hush"}, "teams"},
		{alert.Receiver{URL: "https://events.pagerduty.com/v2/enqueue", Secret: "hush"}, "pagerduty"},
		{alert.Receiver{URL: "https://events.pagerduty.com/v2/enqueue"}, "integration key"},
		{alert.Receiver{URL: "https://ntfy.sh/a", CA: "-----BEGIN PRIVATE KEY-----\nhush\n-----END PRIVATE KEY-----\n"}, "not a valid certificate"},
		{alert.Receiver{URL: "https://ntfy.sh/a", CA: "hush"}, "PEM format"},
		{alert.Receiver{URL: "smtp://example.com", From: "Bär <a@example.com>", To: to}, "email"},
		{alert.Receiver{URL: "smtp://example.com", From: "=?utf-8?q?=0D=0A?= <a@example.com>", To: to}, "no address"},
		{alert.Receiver{URL: "smtps://u:hush@example.com", To: to}, "email"},
		{alert.Receiver{URL: "https://hooks.slack.com.example.com/services/hush"}, "give -kind"},
		{alert.Receiver{URL: "https://example.com/hush\n"}, "not valid"},
		{alert.Receiver{URL: "https://example.com/hush", Kind: alert.Webhook, Secret: "hush"}, "needs a secret"},
		{alert.Receiver{URL: "ftp://example.com/hush", Kind: alert.Slack}, "begins with https"},
		{alert.Receiver{URL: "https://ntfy.sh/hush", Name: "a\r\nb"}, "letters"},
		{alert.Receiver{URL: "https://hc-ping.com/hush", Interval: time.Second}, "interval"},
		{alert.Receiver{URL: "smtp+plain://u:hush@example.com", To: to}, "never sent without TLS"},
		{alert.Receiver{URL: "smtp://example.com", To: []string{"a@example.com\r\nBcc: b@example.com"}}, "no address"},
	} {
		r, err := Prepare(c.in)
		if text := fmt.Sprint(err); err == nil && r.Kind != c.want || err != nil && (!strings.Contains(text, c.want) || strings.Contains(text, "hush")) {
			t.Errorf("%+v: %s, %v; want %s", c.in, r.Kind, err, c.want)
		}
	}
}
