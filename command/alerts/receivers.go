package alerts

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

const (
	// maxFile limits a file with a URL or a secret.
	maxFile = 4096
	// maxCAFile limits the size of a file of CA certificates.
	maxCAFile = 64 << 10
	// keyBytes is the size of a signing secret that the command makes.
	keyBytes = 32

	urlHelp = "The URL is a secret. To keep it out of the shell's history, give @FILE, or - for standard input."
)

var notifyCommand = &base.Command{
	Name: "alert notify", Synopsis: "Send alerts to a chat, PagerDuty, a webhook or by e-mail", Args: "URL", MinArgs: 1, MaxArgs: 1,
	Long: "The command adds a receiver, which is told when an alert begins and when it ends. " +
		"The URLs of Slack, Discord, Teams, Telegram, PagerDuty, ntfy.sh and mail servers are recognized; " +
		"others need -kind. A webhook without -secret-file gets a new signing secret, which is printed once.\n\n" + urlHelp,
	Example: "steppe alert notify https://hooks.slack.com/services/T0/B0/XXXX\nsteppe alert notify -kind webhook https://example.com/hook\n" +
		"steppe alert notify 'https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT'\n" +
		"steppe alert notify -secret-file key.txt https://events.pagerduty.com/v2/enqueue\n" +
		"steppe alert notify -to ops@example.com -secret-file password.txt smtp://ops@mail.example.com",
	New: func() base.Runner { return &notify{} },
}

type notify struct {
	alert.Receiver
	secretFile string
	caFile     string
	replace    bool
}

func (n *notify) commonFlags(fs *flag.FlagSet) {
	fs.StringVar(&n.Name, "name", "", "The receiver's `name`. The default is its kind.")
	fs.BoolVar(&n.replace, "replace", false, "Replace the receiver of that name.")
	fs.StringVar(&n.caFile, "ca-file", "", "Trust the authorities in this PEM `file` for the receiver's certificate, instead of the servers' own.")
}

func (n *notify) Flags(fs *flag.FlagSet) {
	n.commonFlags(fs)
	fs.StringVar(&n.Kind, "kind", "", "The `kind` of receiver: webhook, slack, discord, teams, mattermost, telegram, pagerduty, ntfy or email.")
	fs.StringVar(&n.secretFile, "secret-file", "",
		"Read the webhook's signing secret, PagerDuty's integration key, the token for ntfy or the SMTP password from this `file`; - is standard input.")
	fs.StringVar(&n.Severity, "severity", "", "Send only alerts of at least this `severity`: warning or critical.")
	fs.Var((*base.Strings)(&n.Namespaces), "only-namespace", "Send only the alerts of this `namespace`, and none of nodes and servers. May be repeated.")
	fs.Var((*base.Strings)(&n.To), "to", "The `address` that gets e-mail. May be repeated.")
	fs.StringVar(&n.From, "from", "", "The `address` that sends e-mail, also as 'Name <address>'. The default is the first of -to.")
}

func (n *notify) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := n.readSecrets(o, args[0]); err != nil {
		return err
	}
	if n.caFile != "" {
		pem, err := o.ReadFile(n.caFile, maxCAFile)
		if err != nil {
			return err
		}
		if len(pem) == 0 {
			return model.Errorf(model.CodeInvalid, "-ca-file %s is empty: it needs a certificate in PEM format", n.caFile)
		}
		n.CA = string(pem)
	}
	made := n.Kind == alert.Webhook && n.secretFile == ""
	if made {
		key := make([]byte, keyBytes)
		_, _ = rand.Read(key) // never fails
		n.Secret = "whsec_" + base64.StdEncoding.EncodeToString(key)
	}
	r, err := o.Client.Alerts().AddReceiver(ctx, &n.Receiver, n.replace)
	if err != nil {
		return err
	}
	o.Say("Receiver %s gets %s. To try it: steppe alert test %[1]s", r.Name, gets(r))
	if made {
		o.Say("Its signing secret is not shown again:")
		o.Print("%s", n.Secret)
	}
	return nil
}

func (n *notify) readSecrets(o *base.IO, url string) (err error) {
	read := func(path string) (string, error) {
		text, err := o.ReadFile(path, maxFile)
		return strings.TrimSpace(string(text)), err
	}
	n.URL = url
	path, inFile := strings.CutPrefix(url, "@")
	if path == "-" && n.secretFile == "-" {
		return model.Errorf(model.CodeInvalid, "standard input can give the URL or the secret: put the other into a file")
	}
	if inFile || path == "-" {
		if n.URL, err = read(path); err != nil {
			return err
		}
	}
	if n.secretFile != "" {
		n.Secret, err = read(n.secretFile)
	}
	return err
}

var heartbeatCommand = &base.Command{
	Name: "alert heartbeat", Synopsis: "Request a URL regularly, so that a dead cluster is noticed", Args: "URL", MinArgs: 1, MaxArgs: 1,
	Long: "The leader requests the URL for as long as a majority of the servers follows it. " +
		"A service such as healthchecks.io or Uptime Kuma tells you when the requests stop. " +
		"The heartbeat is listed and removed like other receivers.\n\n" + urlHelp,
	Example: "steppe alert heartbeat https://hc-ping.com/0a1b2c3d",
	New:     func() base.Runner { return &heartbeat{notify{Receiver: alert.Receiver{Kind: alert.Heartbeat}}} },
}

type heartbeat struct{ notify }

func (h *heartbeat) Flags(fs *flag.FlagSet) {
	h.commonFlags(fs)
	fs.DurationVar(&h.Interval, "every", time.Minute, "The `time` between two requests.")
}

var receiverList = &base.Command{
	Name: "alert receiver list", Synopsis: "List the receivers of alerts, and whether they fail",
	Long:    "The list includes heartbeats. URLs and secrets are never shown.",
	Example: "steppe alert receiver list",
	New: base.WithData(func(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
		receivers, _, err := o.Client.Alerts().Receivers(ctx, nil)
		if err != nil {
			return err
		}
		if done, err := o.Data(data, receivers); done {
			return err
		}
		o.TableOr("No receivers. To add one: steppe alert notify URL", []string{"Name", "Kind", "Gets", "Status"},
			base.Rows(receivers, func(r *alert.Receiver) []string { return []string{r.Name, r.Kind, gets(r), health(r)} }))
		return nil
	}),
}

// gets describes which notifications a receiver is sent.
func gets(r *alert.Receiver) string {
	if r.Kind == alert.Heartbeat {
		return "a request every " + r.Interval.String()
	}
	text := "all alerts"
	if r.Severity == alert.Critical {
		text = "critical alerts"
	}
	if len(r.Namespaces) > 0 {
		text += " of " + strings.Join(r.Namespaces, ", ")
	}
	if len(r.To) > 0 {
		text += ", for " + strings.Join(r.To, ", ")
	}
	return text
}

func health(r *alert.Receiver) string {
	if r.Problem == "" {
		return "ok"
	}
	return fmt.Sprintf("failing for %s: %s", base.Age(time.Since(time.Unix(0, r.FailingSince))), r.Problem)
}

var receiverRemove = &base.Command{
	Name: "alert receiver delete", Synopsis: "Remove a receiver of alerts, or a heartbeat", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long:    "Notifications that the receiver has not got yet are dropped.",
	Example: "steppe alert receiver delete slack",
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		if err := o.Client.Alerts().RemoveReceiver(ctx, args[0]); err != nil {
			return err
		}
		o.Say("Removed receiver %s.", base.Clean(args[0]))
		return nil
	}),
}

var testCommand = &base.Command{
	Name: "alert test", Synopsis: "Send a test to the receivers of alerts", Args: "[RECEIVER]", MaxArgs: 1,
	Long:    "The leader sends the test at once, to one receiver or to all, and the command reports their answers. It exits with 1 if one has failed.",
	Example: "steppe alert test\nsteppe alert test slack",
	New: base.WithData(func(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
		results, err := o.Client.Alerts().Test(ctx, strings.Join(args, ""))
		if err != nil {
			return err
		}
		var failure error
		var rows [][]string
		for _, r := range results {
			rows = append(rows, []string{r.Receiver, cmp.Or(r.Error, "delivered")})
			if r.Error != "" {
				failure = &base.Exit{Code: base.ExitError}
			}
		}
		if done, err := o.Data(data, results); done {
			return cmp.Or(err, failure)
		}
		o.Table([]string{"Receiver", "Result"}, rows)
		return failure
	}),
}
