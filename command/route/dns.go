package route

import (
	"cmp"
	"context"
	"flag"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	maxSecretFile = 4096
	// A command waits this long for the leader's first result.
	resultPatience = 35 * time.Second
	resultPoll     = 250 * time.Millisecond
)

var dnsConnectCommand = &base.Command{
	Name: "dns connect", Synopsis: "Let the cluster keep the records of a DNS zone", Args: "PROVIDER", MinArgs: 1, MaxArgs: 1,
	Long: `PROVIDER is cloudflare, rfc2136, or command for the program that the servers' dns_command names. ` +
		`The leader then points the routes' hosts at the nodes whose ingress works, and answers DNS challenges for certificates. ` +
		`It changes only records that it has made.
Without -secret-file, the command asks for the secret. Run it again to replace the connection.`,
	Example: "steppe dns connect cloudflare -zone example.com\n" +
		"steppe dns connect rfc2136 -zone example.com -server ns1.example.com -secret-file steppe.key\nsteppe dns connect command -zone example.com",
	New: func() base.Runner { return &dnsConnect{} },
}

type dnsConnect struct {
	routing.Zone
	secretFile string
}

func (c *dnsConnect) Flags(fs *flag.FlagSet) {
	fs.StringVar(&c.Name, "zone", "", "The zone's `domain`.")
	fs.StringVar(&c.secretFile, "secret-file", "", "The `file` with Cloudflare's API token, or a key from tsig-keygen; - is standard input.")
	fs.StringVar(&c.Server, "server", "", "For rfc2136: the `host` of the primary name server, with an optional port.")
	fs.StringVar(&c.KeyName, "key-name", "", "For rfc2136: the key's `name`, if the file has only its secret.")
	fs.StringVar(&c.Algorithm, "algorithm", "", "For rfc2136: the key's `algorithm`, if the file has only its secret. The default is hmac-sha256.")
	fs.BoolVar(&c.Private, "private", false, "Publish the nodes' private addresses. That is the default if no node has a public one.")
}

var keyFile = lazy.Regexp(`key\s+"?([^"\s]+)"?\s*\{\s*algorithm\s+"?([\w-]+)"?;\s*secret\s+"([^"]+)"`)

func readSecret(o *base.IO, path string) (string, error) {
	text, err := o.ReadText(path, maxSecretFile)
	return strings.TrimSpace(text), err
}

func (c *dnsConnect) Run(ctx context.Context, o *base.IO, args []string) (err error) {
	c.Provider = args[0]
	switch tty := base.Terminal(o.In); {
	case c.Name == "":
		return model.Errorf(model.CodeInvalid, "name the zone, as in -zone example.com")
	case c.secretFile != "":
		c.Secret, err = readSecret(o, c.secretFile)
	case c.Provider != routing.ProviderCloudflare && c.Provider != routing.ProviderRFC2136:
	case tty == nil:
		return model.Errorf(model.CodeInvalid, "%s needs a secret: give -secret-file FILE, or - for standard input", c.Provider)
	default:
		c.Secret, err = o.AskSecret(ctx, tty, "API token or TSIG secret: ")
	}
	if err != nil {
		return err
	}
	if m := keyFile().FindStringSubmatch(c.Secret); m != nil {
		c.KeyName, c.Algorithm, c.Secret = cmp.Or(c.KeyName, m[1]), cmp.Or(c.Algorithm, m[2]), m[3]
	}
	if err := o.Client.Ingress().ConnectZone(ctx, &c.Zone); err != nil {
		return err
	}
	o.Say("The zone %s is connected.", c.Name)
	ours := func(z routing.ZoneStatus) bool { return z.Name == model.CanonicalHost(c.Name) && z.CheckedAt != 0 }
	s, err := awaitResult(ctx, o, func(s *routing.DNSStatus) bool { return slices.ContainsFunc(s.Zones, ours) })
	if err != nil {
		return err
	}
	for _, z := range seq.Select(s.Zones, ours) {
		printZone(o, z)
		if z.Private && !c.Private {
			o.Say("No node has a public address, so the records get private ones. " +
				"Behind a NAT, set client { ingress { public_address } } on the nodes, and connect again.")
		}
	}
	return nil
}

// awaitResult returns the status once it is done, or the last one.
func awaitResult(ctx context.Context, o *base.IO, done func(*routing.DNSStatus) bool) (*routing.DNSStatus, error) {
	reads := base.Poll(o, resultPoll, o.Client.Ingress().DNS)
	reads.Timeout = resultPatience
	return reads.Until(ctx, done)
}

func printZone(o *base.IO, z routing.ZoneStatus) {
	checked := "not yet"
	if z.CheckedAt != 0 {
		checked = base.Ago(z.CheckedAt)
	}
	o.Fields("Zone", z.Name, "Provider", strings.TrimSpace(z.Provider+" "+z.Server), "Private Addresses", base.YesNo(z.Private),
		"Checked", checked, "Problem", base.Dash(z.Problem))
	o.Section("Names", []string{"Name", "Points To", "Status"}, base.Rows(z.Names, func(n routing.NameStatus) []string {
		status := "kept"
		if n.Problem != "" {
			status = "left alone, as " + n.Problem
		}
		return []string{n.Name, base.Dash(strings.Join(n.Values, ", ")), status}
	}))
}

var dnsStatusCommand = &base.Command{
	Name: "dns status", Synopsis: "Show the connected DNS zones, and where their names point",
	Long:    "Shows what the leader last found in each zone, and why it leaves a name alone. Secrets are never shown.",
	Example: "steppe dns status",
	New: base.WithCheck(func(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
		s, err := o.Client.Ingress().DNS(ctx)
		if err != nil {
			return err
		}
		o.NoteTrouble(cmp.Or(s.Floating, &routing.FloatingStatus{}).Problem)
		for _, z := range s.Zones {
			o.NoteTrouble(z.Problem)
		}
		for _, n := range s.Avoided {
			o.NoteTrouble("node " + n.Node + ": " + n.Problem)
		}
		if done, err := o.Data(data, s); done {
			return err
		}
		if len(s.Zones) == 0 {
			o.Say("No zone is connected. To connect one: steppe dns connect cloudflare -zone example.com")
		}
		for i, z := range s.Zones {
			if i > 0 {
				o.Print("")
			}
			printZone(o, z)
		}
		if len(s.Avoided) > 0 {
			o.Print("")
			o.Fields(avoidedFields(s)...)
		}
		return nil
	}),
}

var dnsDisconnectCommand = &base.Command{
	Name: "dns disconnect", Synopsis: "Stop keeping the records of a DNS zone", Args: "ZONE", MinArgs: 1, MaxArgs: 1,
	Long:    "The cluster forgets the zone's secret. The records stay as they are, so the sites keep working.",
	Example: "steppe dns disconnect example.com",
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		err := o.Client.Ingress().DisconnectZone(ctx, args[0])
		if err == nil {
			o.Say("The zone %s is disconnected. Its records no longer follow the nodes, and its wildcard certificates are not renewed.", args[0])
		}
		return err
	}),
}
