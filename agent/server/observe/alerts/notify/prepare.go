package notify

import (
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"net/mail"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// Limits on the settings of a notification receiver.
const (
	maxName      = 64
	maxSecret    = 2048 // also limits the URL's length
	maxList      = 50   // limits the lists of recipients and of namespaces
	maxAddress   = 254
	maxCA        = 64 << 10
	minInterval  = 10 * time.Second
	maxInterval  = 24 * time.Hour
	beatInterval = time.Minute
	// The Standard Webhooks specification sets the prefix and the size of a signing secret.
	secretPrefix   = "whsec_"
	minKey, maxKey = 24, 64
)

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// Prepare validates a receiver submitted by a user, and fills in its kind, name and other defaults.
func Prepare(in alert.Receiver) (alert.Receiver, error) {
	r := alert.Receiver{
		Name: in.Name, Kind: in.Kind, Namespaces: in.Namespaces, Severity: in.Severity, From: in.From, To: in.To, Interval: in.Interval,
		URL: in.URL, Secret: in.Secret,
	}
	if len(r.URL) > maxSecret || len(r.Secret) > maxSecret {
		return r, invalid("the URL and the secret of a receiver have at most %d bytes each", maxSecret)
	}
	u, err := url.Parse(r.URL)
	if err != nil || u.Hostname() == "" {
		return r, invalid("the URL is not valid: write it like https://HOST/PATH or smtp://USER@HOST, with %%40 for an @ in a user name or password")
	}
	r.Kind = cmp.Or(r.Kind, kindOf(u))
	r.Name = cmp.Or(r.Name, r.Kind)
	if r.Kind == alert.Heartbeat {
		r.Interval = cmp.Or(r.Interval, beatInterval)
	}
	if r.Kind == alert.Email && len(r.To) > 0 {
		r.From = cmp.Or(r.From, r.To[0])
	}
	if err := checkCommon(&r); err != nil {
		return r, err
	}
	if r.CA, err = authorities(in.CA, u); err != nil {
		return r, err
	}
	if r.Kind == alert.Email {
		return r, checkMail(&r, u)
	}
	return r, checkHTTP(&r, u)
}

// authorities returns the certificates in a PEM text. They are stored unencrypted, so it refuses a text that also contains a key.
func authorities(text string, u *url.URL) (string, error) {
	switch {
	case text == "":
		return "", nil
	case len(text) > maxCA:
		return "", invalid("the authorities of a receiver have at most %d KiB: give only the one that signs its certificate", maxCA>>10)
	case u.Scheme == "http" || u.Scheme == withoutTLS:
		return "", invalid("%s:// does not use TLS: leave out the authority, or change the URL", u.Scheme)
	}
	var out []byte
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err != nil || block.Type != "CERTIFICATE" {
			return "", invalid("the authority has a PEM block %.40q that is not a valid certificate: remove it", block.Type)
		}
		out = append(out, pem.EncodeToMemory(block)...)
	}
	if len(out) == 0 {
		return "", invalid("the authority is not a certificate in PEM format, which begins with -----BEGIN CERTIFICATE-----")
	}
	return string(out), nil
}

// kindOf infers the kind of receiver from a URL. It returns "" if the URL does not determine the kind.
func kindOf(u *url.URL) string {
	switch host := strings.ToLower(u.Hostname()); {
	case mailPorts[u.Scheme] != "":
		return alert.Email
	case (host == "hooks.slack.com" || host == "hooks.slack-gov.com") && strings.HasPrefix(u.Path, "/services/"):
		return alert.Slack
	case slices.Contains([]string{"discord.com", "discordapp.com", "ptb.discord.com", "canary.discord.com"}, host) && strings.Contains(u.Path, "/webhooks/"):
		return alert.Discord
	case host == "api.telegram.org":
		return alert.Telegram
	case host == "events.pagerduty.com" || host == "events.eu.pagerduty.com":
		return alert.PagerDuty
	case strings.HasSuffix(host, ".api.powerplatform.com") || strings.HasSuffix(host, ".logic.azure.com") || strings.HasSuffix(host, ".webhook.office.com"):
		return alert.Teams
	case host == "ntfy.sh":
		return alert.Ntfy
	case host == "hc-ping.com":
		return alert.Heartbeat
	}
	return ""
}

func checkCommon(r *alert.Receiver) error {
	const nameLetters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	switch beats := r.Kind == alert.Heartbeat; {
	case !slices.Contains(alert.ReceiverKinds, r.Kind):
		return invalid("the kind of receiver is not known: give -kind with one of %s", strings.Join(alert.ReceiverKinds, ", "))
	case len(r.Name) > maxName || strings.Trim(r.Name, nameLetters) != "":
		return invalid("the name of a receiver has at most %d letters, digits, - and _", maxName)
	case r.Severity != "" && r.Severity != alert.Warning && r.Severity != alert.Critical:
		return invalid("the severity is %s or %s, not %.40q", alert.Warning, alert.Critical, r.Severity)
	case len(r.Namespaces) > maxList || len(r.To) > maxList:
		return invalid("a receiver has at most %d namespaces and %[1]d recipients", maxList)
	case strings.ContainsFunc(r.Secret, unicode.IsControl):
		return invalid("the secret must be one line without control characters")
	case beats && (r.Interval < minInterval || r.Interval > maxInterval):
		return invalid("the interval of a heartbeat is %v to %v, not %v", minInterval, maxInterval, r.Interval)
	case beats && (r.Severity != "" || len(r.Namespaces) > 0):
		return invalid("a heartbeat gets no alerts: leave out the severity and the namespaces")
	case !beats && r.Interval != 0:
		return invalid("only a heartbeat has an interval")
	}
	return nil
}

func checkHTTP(r *alert.Receiver, u *url.URL) error {
	switch {
	case u.Scheme != "http" && u.Scheme != "https":
		return invalid("the URL of a %s receiver begins with https:// or http://", r.Kind)
	case r.From != "" || len(r.To) > 0:
		return invalid("only e-mail has a sender and recipients")
	case r.Kind == alert.Webhook:
		_, err := signingKey(r.Secret)
		return err
	case r.Kind == alert.Ntfy && strings.Trim(u.Path, "/") == "":
		return invalid("the URL lacks the topic: write it like https://ntfy.sh/TOPIC")
	case r.Kind == alert.PagerDuty && (r.Secret == "" || strings.Trim(u.Path, "/") == ""):
		return invalid("PagerDuty needs a URL like https://events.pagerduty.com/v2/enqueue, and an integration key, which -secret-file reads")
	case r.Kind != alert.Ntfy && r.Kind != alert.PagerDuty && r.Secret != "":
		return invalid("a %s receiver takes no secret besides its URL", r.Kind)
	case r.Kind == alert.Telegram:
		return checkTelegram(u)
	}
	return nil
}

func checkTelegram(u *url.URL) error {
	query := u.Query()
	query.Del("message_thread_id")
	// Allow no other query parameters, because they could make Telegram interpret the text as markup.
	if !strings.HasSuffix(u.Path, "/sendMessage") || query.Get("chat_id") == "" || len(query) > 1 {
		return invalid("the URL for Telegram is https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT, with &message_thread_id=TOPIC for a topic")
	}
	return nil
}

func signingKey(secret string) ([]byte, error) {
	encoded, ok := strings.CutPrefix(secret, secretPrefix)
	key, err := base64.StdEncoding.DecodeString(encoded)
	if !ok || err != nil || len(key) < minKey || len(key) > maxKey {
		return nil, invalid("a webhook needs a secret of %s and %d to %d bytes in base64, such as from: echo %[1]s$(openssl rand -base64 32)",
			secretPrefix, minKey, maxKey)
	}
	return key, nil
}

func checkMail(r *alert.Receiver, u *url.URL) error {
	password, _ := u.User.Password()
	switch {
	case mailPorts[u.Scheme] == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "":
		return invalid("the URL of a mail server is smtp://USER@HOST:PORT for STARTTLS, smtps:// for TLS, or smtp+plain:// for neither")
	case len(r.To) == 0:
		return invalid("e-mail needs a recipient: add -to ADDRESS")
	case u.Scheme == withoutTLS && u.User != nil:
		return invalid("a password is never sent without TLS: use smtp:// or smtps://, or leave out the user")
	case (u.User == nil) != (password+r.Secret == ""):
		return invalid("a login needs both a user in the URL and a password, which -secret-file reads")
	}
	for _, address := range append([]string{r.From}, r.To...) {
		parsed, err := mail.ParseAddress(address)
		if err != nil || len(address) > maxAddress || strings.ContainsFunc(address+parsed.Name, unicode.IsControl) || !isPlain(parsed.Address) {
			return invalid("%.80q is no address: write it like ops@example.com or Operations <ops@example.com>", address)
		}
	}
	return nil
}

// isPlain reports whether an address needs neither quotes nor an extension of SMTP.
func isPlain(address string) bool {
	parsed, err := mail.ParseAddress(address)
	return err == nil && parsed.Address == address && !strings.ContainsFunc(address, func(c rune) bool { return c > unicode.MaxASCII })
}
