package route

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
)

var ingressStatusCommand = &base.Command{
	Name: "ingress status", Synopsis: "Show the settings of the ingress, and its nodes",
	Long:    "Shows the settings that steppe ingress set changes, how many nodes serve routes and on which ports, and which of them have a problem.",
	Example: "steppe ingress status",
	New:     base.WithData(ingressStatus),
}

func ingressStatus(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	s, err := o.Client.Ingress().Settings(ctx)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, s); done {
		return err
	}
	all, _, err := o.Client.Ingress().Routes(ctx, "", &api.Query{Namespace: model.AllNamespaces})
	if err != nil && model.CodeOf(err) != model.CodeDenied {
		return err
	}
	fields := settingsFields(s)
	if s.Floating() != "" {
		fields = append(fields, holderFields(ctx, o)...)
	}
	if err != nil { // the token may read the settings but not the jobs, so print only the settings
		o.Fields(fields...)
		return nil
	}
	port := func(n int) string { return cmp.Or(strings.TrimPrefix(strconv.Itoa(n), "0"), "none") }
	routes := strconv.Itoa(len(all.Routes))
	if local := seq.Select(all.Routes, func(s *routing.Status) bool { return reach.OfHost(s.Host) == reach.Machines }); len(local) > 0 {
		routes += fmt.Sprintf(" (%d only on the cluster's machines)", len(local))
	}
	o.Fields(append(fields,
		"Routes", routes, "Nodes", strconv.Itoa(all.Nodes.Count),
		"HTTP Port", port(all.Nodes.HTTPPort), "HTTPS Port", port(all.Nodes.HTTPSPort),
	)...)
	printProblems(o, NodeProblems(&all.Nodes))
	return nil
}

func holderFields(ctx context.Context, o *base.IO) []string {
	now, err := o.Client.Ingress().DNS(ctx)
	if err != nil || now.Floating == nil {
		return []string{"Held By", "unknown, as no leader answers"}
	}
	fields := []string{"Held By", cmp.Or(now.Floating.Node, "none")}
	if now.Floating.Problem != "" {
		fields = append(fields, "Problem", now.Floating.Problem)
	}
	return append(fields, avoidedFields(now)...)
}

func avoidedFields(s *routing.DNSStatus) (fields []string) {
	for _, n := range s.Avoided {
		fields = append(fields, "Avoided", n.Node+": "+n.Problem)
	}
	return fields
}

func settingsFields(s *routing.Settings) []string {
	certificates := "from the cluster's own authority; -email turns ACME on"
	if s.Email != "" {
		certificates = fmt.Sprintf("from %s, for %s", s.DirectoryURL(), s.Email)
	}
	if s.Binding != nil && s.Binding.ID != "" {
		certificates += ", with the account binding " + s.Binding.ID
	}
	fields := []string{
		"Certificates", certificates, "Domain", base.Dash(s.Domain), "Routes From Tags", base.YesNo(s.Tags),
		"Trusted Proxies", base.Dash(strings.Join(s.TrustedProxies, ", ")), "Access Log", base.YesNo(s.AccessLog),
		"Floating Address", base.Dash(s.Floating()),
	}
	if host := s.RegistryHost(); host != "" {
		fields = append(fields, "Registry", host)
	}
	if s.Login != nil || s.Domain != "" {
		fields = append(fields, "Login Page", s.LoginHost())
	}
	if classes := s.ServedClasses(); len(classes) > 0 {
		fields = append(fields, "Other Classes Served", strings.Join(classes, ", "))
	}
	return fields
}

var ingressSetCommand = &base.Command{
	Name: "ingress set", Synopsis: "Turn on certificates, or change other settings of the ingress",
	Long: `Changes only the settings that you give, for the whole cluster. An empty value, as in -domain "", removes one.
With -email, the cluster orders a certificate for every public host name of a route, and renews it. ` +
		`By giving the address you agree to the terms of the authority, which is Let's Encrypt unless -directory names another.`,
	Example: "steppe ingress set -email ops@example.com\nsteppe ingress set -domain apps.example.com\n" +
		"steppe ingress set -tags=true -trusted-proxies 10.0.0.0/24\nsteppe ingress set -floating-address 192.168.1.50",
	New: func() base.Runner { return &ingressSet{} },
}

type ingressSet struct {
	changes []func(*routing.Settings)
	keyFile string
	floats  bool // a floating address is given
}

func (c *ingressSet) Flags(fs *flag.FlagSet) {
	text := func(name, usage string, set func(s *routing.Settings, value string)) {
		fs.Func(name, usage, func(value string) error {
			c.changes = append(c.changes, func(s *routing.Settings) { set(s, value) })
			return nil
		})
	}
	toggle := func(name, usage string, set func(s *routing.Settings, on bool)) {
		fs.BoolFunc(name, usage, func(value string) error {
			on, err := strconv.ParseBool(value)
			if err != nil {
				return model.Errorf(model.CodeInvalid, "it is neither true nor false")
			}
			c.changes = append(c.changes, func(s *routing.Settings) { set(s, on) })
			return nil
		})
	}
	text("email", "The contact `address` of the ACME account. It turns ACME on.", func(s *routing.Settings, v string) { s.Email = v })
	text("directory", "The `URL` of the ACME directory, if it is not Let's Encrypt's.", func(s *routing.Settings, v string) { s.Directory = v })
	text("domain", "The `domain` below which routes without a host get a name.", func(s *routing.Settings, v string) { s.Domain = v })
	text("registry", "The `host` name at which the cluster takes docker push.", func(s *routing.Settings, v string) { s.Registry = &v })
	text("login", "The `host` name of the page on which teammates log in to apps. Default: steppe-login below the domain.",
		func(s *routing.Settings, v string) { s.Login = &v })
	text("trusted-proxies", "The `addresses` and ranges, separated by commas, whose forwarded headers and PROXY protocol count.",
		func(s *routing.Settings, v string) {
			s.TrustedProxies = strings.Fields(strings.ReplaceAll(v, ",", " "))
		})
	text("floating-address", "A free IPv4 `address` of the nodes' network, which one healthy node then holds.", func(s *routing.Settings, v string) {
		s.FloatingAddress = &v
		c.floats = v != ""
	})
	text("classes", "The `names` of other controllers' IngressClasses, GatewayClasses and loadBalancerClasses, separated by commas, "+
		"that Steppe serves to everybody in their place.",
		func(s *routing.Settings, v string) {
			s.Classes = new(append([]string{}, strings.Fields(strings.ReplaceAll(v, ",", " "))...))
		})
	text("eab-id", "The key `ID` of an external account binding, for an authority that needs one.",
		func(s *routing.Settings, v string) { s.Binding = &routing.Binding{ID: v} })
	fs.StringVar(&c.keyFile, "eab-key-file", "", "The `file` with the HMAC key of that binding; - is standard input.")
	toggle("tags", "Serve the routes in Traefik's and Fabio's service tags. -tags=false ends that.", func(s *routing.Settings, on bool) { s.Tags = on })
	toggle("access-log", "Have each node log its requests. -access-log=false ends that.", func(s *routing.Settings, on bool) { s.AccessLog = on })
	fs.Func("directory-ca", "A PEM `file` with the root certificate of a private ACME directory.", c.readCA)
}

func (c *ingressSet) readCA(file string) (err error) {
	var data []byte
	if file != "" {
		data, err = os.ReadFile(file)
	}
	if err == nil {
		data, err = textfile.Decode(file, data)
	}
	c.changes = append(c.changes, func(s *routing.Settings) { s.DirectoryCA = string(data) })
	return err
}

func (c *ingressSet) Run(ctx context.Context, o *base.IO, _ []string) error {
	if c.keyFile != "" {
		key, err := readSecret(o, c.keyFile)
		if err != nil || key == "" {
			return cmp.Or(err, fmt.Errorf("-eab-key-file %s is empty", c.keyFile))
		}
		c.changes = append(c.changes, func(s *routing.Settings) {
			s.Binding = cmp.Or(s.Binding, &routing.Binding{})
			s.Binding.Key = key
		})
	}
	if len(c.changes) == 0 {
		return model.Errorf(model.CodeInvalid, "nothing to change: give at least one setting; steppe ingress set -h lists them")
	}
	var former string
	remember := func(s *routing.Settings) { former = s.Floating() }
	s, err := Change(ctx, o.Client, slices.Insert(c.changes, 0, remember)...)
	if err != nil {
		return err
	}
	o.Fields(settingsFields(s)...)
	if former != "" && former != s.Floating() {
		o.Say("Kubeconfigs with the address %s stop working: make them again with steppe kubeconfig.", former)
	}
	if !c.floats {
		return nil
	}
	now, err := awaitResult(ctx, o, func(s *routing.DNSStatus) bool { return s.Floating == nil || s.Floating.Node != "" })
	if err != nil || now.Floating == nil {
		return err
	}
	if now.Floating.Node == "" {
		return fmt.Errorf("the floating address is set, but no node holds it yet: %s", now.Floating.Problem)
	}
	o.Say("The node %s holds %s.", base.Clean(now.Floating.Node), s.Floating())
	return nil
}

// Change edits the settings of the ingress, and returns the new ones.
func Change(ctx context.Context, c *api.Client, changes ...func(*routing.Settings)) (*routing.Settings, error) {
	s, err := c.Ingress().Settings(ctx)
	if err != nil {
		return nil, err
	}
	for _, change := range changes {
		change(s)
	}
	s.Canonicalize()
	updated, err := c.Ingress().SetSettings(ctx, s)
	if err == nil && !updated {
		err = model.Errorf(model.CodeConflict, "somebody else has changed the settings: nothing was changed; check them and try again")
	}
	return s, err
}

var authorityCommand = &base.Command{
	Name: "ingress authority", Synopsis: "Print the root certificate for names that are not public",
	Long: "Hosts without a certificate from ACME or a variable get one from an authority of the ingress. " +
		"Give its certificate to the browsers and programs that should trust those hosts. It is not the authority that signs agents.",
	Example: "steppe ingress authority",
	New:     base.Plain(authority),
}

func authority(ctx context.Context, o *base.IO, _ []string) error {
	all, err := o.Client.Ingress().Summary(ctx)
	if err != nil {
		return err
	}
	if all.Authority == "" {
		return model.Errorf(model.CodeNotFound, "the ingress has no authority yet: it is made with the first route")
	}
	o.Print("%s", strings.TrimSpace(all.Authority))
	return nil
}
