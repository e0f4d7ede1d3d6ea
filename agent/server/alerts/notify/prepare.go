package notify

import (
	"cmp"
	"encoding/base64"
	"net/mail"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// Limits of a receiver.
const (
	maxName      = 64
	maxSecret    = 2048 // also of the URL
	maxList      = 50   // of recipients, and of namespaces
	maxAddress   = 254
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

// Prepare validates what a user has written of a receiver, and fills in its kind, name and other defaults.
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
	if r.Kind == alert.Email {
		return r, checkMail(&r, u)
	}
	return r, checkHTTP(&r, u)
}

// kindOf returns the kind of receiver that a URL must be, or "".
func kindOf(u *url.URL) string {
	switch host := strings.ToLower(u.Hostname()); {
	case mailPorts[u.Scheme] != "":
		return alert.Email
	case (host == "hooks.slack.com" || host == "hooks.slack-gov.com") && strings.HasPrefix(u.Path, "/services/"):
		return alert.Slack
	case slices.Contains([]string{"discord.com", "discordapp.com", "ptb.discord.com", "canary.discord.com"}, host) && strings.Contains(u.Path, "/webhooks/"):
		return alert.Discord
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
	case r.Kind != alert.Ntfy && r.Secret != "":
		return invalid("a %s receiver takes no secret besides its URL", r.Kind)
	}
	return nil
}

func signingKey(secret string) ([]byte, error) {
	encoded, ok := strings.CutPrefix(secret, secretPrefix)
	key, err := base64.StdEncoding.DecodeString(encoded)
	if !ok || err != nil || len(key) < minKey || len(key) > maxKey {
		return nil, invalid("a webhook needs a secret of %s and %d to %d bytes in base64, such as from: echo %[1]s$(openssl rand -base64 32)", secretPrefix, minKey, maxKey)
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
		if err != nil || parsed.Address != address || len(address) > maxAddress || strings.ContainsFunc(address, func(c rune) bool { return c > unicode.MaxASCII }) {
			return invalid("%.80q is no address: write it like ops@example.com", address)
		}
	}
	return nil
}
