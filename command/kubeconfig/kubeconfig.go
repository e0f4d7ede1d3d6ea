// Package kubeconfig is the command that configures kubectl, Helm and k9s for a cluster.
package kubeconfig

import (
	"bytes"
	"cmp"
	"context"
	"flag"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Command is "kubeconfig".
var Command = &base.Command{
	Name: "kubeconfig", Synopsis: "Configure kubectl, Helm and k9s for this cluster",
	Long: `Prints a configuration with your address, token, namespace and certificates. It contains your token, so keep it private. ` +
		`It has the cluster's floating address, or its name in a connected DNS zone, so that it outlives any one server. ` +
		`Without those, on a machine of the cluster it has the address that the agent advertises, so that it works elsewhere too. -address names another.
With -merge, the configuration is added to the first file of KUBECONFIG, or else to ~/.kube/config, and becomes the current context. ` +
		`Entries of the same name are replaced, and all others stay. Under sudo, the user who called sudo gets it too.
kubectl sends a token only over https, so the configuration uses https wherever the agent offers it.
For a context that goes through SSH, it has no token and works only on this machine: kubectl runs steppe, which opens a tunnel when it is needed.`,
	Example: "steppe kubeconfig -merge\nsteppe kubeconfig -merge -name shop -namespace shop\nsteppe kubeconfig -address https://10.0.0.1:4646",
	New:     func() base.Runner { return &command{} },
}

type command struct {
	merge bool
	name  string
	port  int
	flags *flag.FlagSet
}

// config is a kubeconfig file with one context.
type config struct {
	APIVersion string  `yaml:"apiVersion"`
	Kind       string  `yaml:"kind"`
	Clusters   []entry `yaml:"clusters"`
	Users      []entry `yaml:"users"`
	Contexts   []entry `yaml:"contexts"`
	Current    string  `yaml:"current-context"`
}

// entry is a named cluster, user or context of a kubeconfig file. Besides the name, only one field is set.
type entry struct {
	Name    string   `yaml:"name"`
	Cluster *cluster `yaml:"cluster,omitempty"`
	User    *user    `yaml:"user,omitempty"`
	Context *binding `yaml:"context,omitempty"`
}

type cluster struct {
	Server     string `yaml:"server"`
	Authority  string `yaml:"certificate-authority-data,omitempty"`
	ServerName string `yaml:"tls-server-name,omitempty"`
	SkipVerify bool   `yaml:"insecure-skip-tls-verify,omitempty"`
}

type user struct {
	Token    string  `yaml:"token,omitempty"`
	Cert     string  `yaml:"client-certificate-data,omitempty"`
	Key      string  `yaml:"client-key-data,omitempty"`
	Username string  `yaml:"username,omitempty"`
	Password string  `yaml:"password,omitempty"`
	Exec     *plugin `yaml:"exec,omitempty"`
}

type binding struct {
	Cluster   string `yaml:"cluster"`
	User      string `yaml:"user"`
	Namespace string `yaml:"namespace"`
}

func (c *command) Flags(fs *flag.FlagSet) {
	c.flags = fs
	fs.BoolVar(&c.merge, "merge", false, "Add the configuration to your own file, and make it the current one.")
	fs.StringVar(&c.name, "name", "steppe", "The `name` of the cluster, the user and the context.")
	fs.IntVar(&c.port, "port", 0, "For a context that goes through SSH, "+portUsage)
}

func (c *command) Run(ctx context.Context, o *base.IO, _ []string) error {
	namespace := cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace)
	switch {
	case c.name == "":
		return model.Errorf(model.CodeInvalid, "-name is empty: write one, or leave it out")
	case namespace == "*":
		return model.Errorf(model.CodeInvalid, "a context has one namespace: name it with -namespace, and use kubectl -A for all")
	}
	o.AwaitAgent(ctx)
	to, as, err := reach(ctx, o)
	if err != nil {
		return err
	}
	switch {
	case o.Tunnel != nil:
		if as, err = throughTunnel(o, to, c.port); err != nil {
			return err
		}
	case c.port != 0:
		return model.Errorf(model.CodeInvalid, "-port is for a context that goes through SSH: name another port of the agent with -address")
	case !base.Given(c.flags, "address") && !outlive(ctx, o, to) && !c.merge: // a printed configuration is often copied to another machine
		advertise(ctx, o, to)
	}
	if region := o.Client.Config().Region; region != "" {
		o.Say("Warning: kubectl cannot name a region. It gets that of the agent at %s, whether or not that is %s.", to.Server, region)
	}
	conf := &config{
		APIVersion: "v1", Kind: "Config", Current: c.name,
		Clusters: []entry{{Name: c.name, Cluster: to}},
		Users:    []entry{{Name: c.name, User: as}},
		Contexts: []entry{{Name: c.name, Context: &binding{Cluster: c.name, User: c.name, Namespace: namespace}}},
	}
	if c.merge {
		return mergeForUsers(o, conf)
	}
	text, err := encode(conf)
	if err == nil {
		_, err = o.Out.Write(text)
	}
	return err
}

// encode indents as kubectl does.
func encode(v any) ([]byte, error) {
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	enc.CompactSeqIndent()
	if err := enc.Encode(v); err != nil {
		return nil, err
	}
	err := enc.Close()
	return out.Bytes(), err
}
