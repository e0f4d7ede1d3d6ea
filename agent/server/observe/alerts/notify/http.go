package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/redact"
	"github.com/steppe-project/steppe/model/alert"
)

// Message size limits of the notification services. The services count characters, so applying the limits to bytes is safe.
const (
	slackLimit   = 3000 // per section block
	discordLimit = 2000
	ntfyLimit    = 4000 // ntfy turns a message of 4,096 bytes or more into an attachment
	// suppressEmbeds is the Discord flag that disables link previews.
	suppressEmbeds = 1 << 2
	// maxHeaders limits the size of a response's headers.
	maxHeaders = 64 << 10
)

func sendHTTP(ctx context.Context, r *alert.Receiver, m *Message) error {
	req, err := newRequest(ctx, r, m)
	if err != nil {
		return err
	}
	// Keep no idle connections, because notifications are rare. Use the http.Transport directly instead of an http.Client, so
	// that redirects are not followed.
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeaders,
		TLSClientConfig: tlsConfig(r), ForceAttemptHTTP2: true,
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return describe(ctx, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 == 2 {
		return nil
	}
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, redact.MaxInput)) // if the body cannot be read, the error just reports the status
	secrets := append(redact.OfRequest(req), r.Secret, req.URL.Host, req.URL.Hostname(), req.Header.Get("Webhook-Signature"))
	err = fmt.Errorf("it answered %d %s%s%s", resp.StatusCode, http.StatusText(resp.StatusCode), reason(string(answer), secrets), advice(resp.StatusCode))
	var telegram struct {
		Parameters struct {
			RetryAfter json.Number `json:"retry_after"`
		}
	}
	_ = json.Unmarshal(answer, &telegram) // only Telegram puts the delay in the body; others use Retry-After
	if after := retryAfter(cmp.Or(resp.Header.Get("Retry-After"), telegram.Parameters.RetryAfter.String())); after > 0 {
		return &RetryError{err, after}
	}
	return err
}

func advice(status int) string {
	switch {
	case status/100 == 3:
		return ": redirects are not followed, so give the final URL"
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return ": check the URL and the secret"
	case status == http.StatusNotFound || status == http.StatusGone:
		return ": check that the URL is still valid"
	}
	return ""
}

// retryAfter parses a Retry-After value: a date, or a number of seconds, which Discord may send with a fraction.
func retryAfter(value string) time.Duration {
	if at, err := http.ParseTime(value); err == nil {
		return time.Until(at)
	}
	after, _ := time.ParseDuration(value + "s") // 0 if the value is not a number
	return after
}

func newRequest(ctx context.Context, r *alert.Receiver, m *Message) (*http.Request, error) {
	method := http.MethodPost
	header := http.Header{"User-Agent": {"steppe"}, "Content-Type": {"application/json"}}
	var body []byte
	u, err := url.Parse(r.URL)
	if err != nil {
		return nil, errors.New("its URL is not valid")
	}
	switch r.Kind {
	case alert.Heartbeat:
		method = http.MethodGet
		header.Del("Content-Type")
	case alert.Webhook:
		body, err = webhook(header, r.Secret, m)
	case alert.Slack:
		body, err = slack(m)
	case alert.Discord:
		body, err = discord(m)
	case alert.Mattermost:
		body, err = json.Marshal(map[string]string{"text": codeBlock(m, mattermostLimit)})
	case alert.Telegram:
		body, err = telegram(u.Query(), m)
	case alert.Teams:
		body, err = teams(m)
	case alert.PagerDuty:
		body, err = pagerDuty(r.Secret, m)
	case alert.Ntfy:
		body = ntfy(header, r.Secret, m)
	}
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, r.URL, bytes.NewReader(body))
	if err != nil {
		return nil, errors.New("its URL is not valid")
	}
	req.Header = header
	if user := req.URL.User; user != nil && header.Get("Authorization") == "" {
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
	}
	if r.Kind == alert.Discord { // without wait=true, Discord confirms even messages it fails to save
		query := req.URL.Query()
		query.Set("wait", "true")
		req.URL.RawQuery = query.Encode()
	}
	return req, nil
}

// webhook follows the Standard Webhooks specification.
func webhook(header http.Header, secret string, m *Message) ([]byte, error) {
	key, err := signingKey(secret)
	if err != nil {
		return nil, err
	}
	var latest int64
	for _, a := range m.Alerts {
		latest = max(latest, a.StartedAt)
		if m.Status == alert.Resolved {
			latest = max(latest, a.EndedAt)
		}
	}
	now := time.Now()
	if latest == 0 {
		latest = now.UnixNano()
	}
	body, err := json.Marshal(map[string]any{
		"type": "alert." + m.Status, "timestamp": time.Unix(0, latest).UTC(),
		"data": map[string]any{"Region": m.Region, "Title": m.title(), "Alerts": append([]*alert.Alert{}, m.Alerts...)},
	})
	id, stamp := "msg_"+m.ID, strconv.FormatInt(now.Unix(), 10)
	header.Set("Webhook-Id", id)
	header.Set("Webhook-Timestamp", stamp)
	header.Set("Webhook-Signature", sign(key, id, stamp, body))
	return body, err
}

func sign(key []byte, id, stamp string, body []byte) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(id + "." + stamp + "."))
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// slack formats a message for Slack as plain text, in which only three characters need escaping.
func slack(m *Message) ([]byte, error) {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace
	section := func(text string) map[string]any {
		return map[string]any{"type": "section", "text": map[string]any{"type": "plain_text", "text": text, "emoji": false}}
	}
	title := escape(m.title())
	return json.Marshal(map[string]any{
		"text": title, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false,
		"blocks": []any{section(title), section(m.body(slackLimit, escape))},
	})
}

// codeBlock wraps the message in a code block, for services without a plain text mode. Only backticks need escaping, because
// they could end the block.
func codeBlock(m *Message, limit int) string {
	const fence = "```"
	escape := strings.NewReplacer("`", "\u02cb").Replace // U+02CB looks like a backtick
	head := fence + "\n" + escape(m.title()) + "\n\n"
	return head + m.body(limit-len(head)-len(fence)-1, escape) + "\n" + fence
}

func discord(m *Message) ([]byte, error) {
	return json.Marshal(map[string]any{
		"content":          codeBlock(m, discordLimit),
		"allowed_mentions": map[string]any{"parse": []string{}}, "flags": suppressEmbeds,
	})
}

func ntfy(header http.Header, token string, m *Message) []byte {
	header.Set("Content-Type", "text/plain; charset=utf-8")
	header.Set("X-Title", headerText(m.title()))
	if m.critical() {
		header.Set("X-Priority", "high")
	}
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	return []byte(m.body(ntfyLimit, verbatim))
}

// headerText encodes a header value according to RFC 2047. Text that already looks encoded is broken up, because the recipient
// would decode it, which could inject line breaks.
func headerText(line string) string {
	return mime.BEncoding.Encode("utf-8", strings.ReplaceAll(line, "=?", "= ?"))
}
