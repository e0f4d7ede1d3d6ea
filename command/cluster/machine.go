//go:build linux

package cluster

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"flag"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/packaging"
)

const (
	systemConfig = base.DefaultConfigDir
	configFile   = "steppe.hcl"
	// unfinishedFile marks a setup that has not completed, whose files the same command may overwrite. It contains
	// the command's purpose and the operator's token.
	unfinishedFile = ".unfinished"
)

// machine is the agent that init or join sets up.
type machine struct {
	options
	configDir, bind      string
	http, rpc, serf, wan int
	server, noStart      bool
	// guided is set if a command on another machine runs this one over SSH. That has the operator's token, makes the join tokens, and runs doctor.
	guided bool
	// publicAddress is the one at which that command has reached this machine through a NAT, or "".
	publicAddress string
	// findings are those of doctor on a guided client, before its agent started.
	findings []api.Finding

	key             []byte
	shared          []byte // the text of config.SharedFile, if that is to be written
	peers, wanPeers []string
	packaged        bool   // the package's default configuration is there
	purpose, token  string // see unfinishedFile
	again           bool   // the command is repeated after a failure
	cfg             *config.Config
	before          *config.Config // the configuration from an earlier init or join, or nil
	started         *process
	// founded, if set, is called once the first server of a new cluster works. It has no time limit.
	founded func(context.Context, *api.Client) error
}

func (m *machine) Flags(fs *flag.FlagSet) {
	m.options.Flags(fs)
	fs.StringVar(&m.configDir, "config-dir", "",
		"The `directory` to write the configuration to. Default: /etc/steppe.d; without root ~/.config/steppe/agent.d.")
	fs.StringVar(&m.bind, "bind", "", "The only IP `address` to listen on. Default: all.")
	fs.IntVar(&m.http, "http-port", config.DefaultHTTPPort, "The `port` of the HTTP API.")
	fs.IntVar(&m.rpc, "rpc-port", config.DefaultRPCPort, "A server's `port` for other agents.")
	fs.IntVar(&m.serf, "serf-port", config.DefaultSerfPort, "The `port` of gossip.")
	fs.IntVar(&m.wan, "wan-port", config.DefaultWANPort, "A server's `port` for other regions; -1 for none.")
	fs.BoolVar(&m.noStart, "no-start", false, "Write the files, but do not start the agent.")
}

func (m *machine) dir() trust.Dir { return trust.Dir(m.dataDir) }

// locate fills in the directories.
func (m *machine) locate() (err error) {
	conf := systemConfig
	data := base.DefaultDataDir
	if os.Geteuid() != 0 && (m.configDir == "" || m.dataDir == "") {
		home, homeErr := os.UserHomeDir()
		if conf, err = base.UserDir(); cmp.Or(err, homeErr) != nil {
			return refuse("%w: give -config-dir and -data-dir", cmp.Or(err, homeErr))
		}
		conf, data = filepath.Join(conf, "agent.d"), filepath.Join(home, ".local", "state", "steppe")
	}
	if m.configDir, err = filepath.Abs(cmp.Or(m.configDir, conf)); err == nil {
		m.dataDir, err = filepath.Abs(cmp.Or(m.dataDir, data))
	}
	return err
}

var comments = lazy.Regexp(`(?m)^#.*$`)

// isPackaged reports whether path is the OS package's default configuration. It ignores comments, which differ
// between versions.
func isPackaged(path string) bool {
	text, _ := os.ReadFile(path)
	words := func(s string) []string { return strings.Fields(comments().ReplaceAllString(s, "")) }
	return filepath.Base(path) == configFile && slices.Equal(words(string(text)), words(packaging.Config))
}

// inspect checks, without changing anything, that the settings can work and that the machine has no agent yet. If the
// argument repairs is true, an existing agent that init or join set up is accepted too.
func (m *machine) inspect(purpose string, repairs bool) error {
	named := m.dataDir != ""
	if err := m.locate(); err != nil {
		return err
	}
	if err := m.recall(named); err != nil {
		return err
	}
	if m.before != nil && m.before.Key() != "" && filepath.Clean(m.before.DataDir) != m.dataDir {
		return m.occupied(m.configDir)
	}
	if err := cmp.Or(m.check(), m.checkSELinux()); err != nil {
		return err
	}
	m.purpose = purpose + " " + m.region + " " + m.dataDir
	mark, _ := os.ReadFile(filepath.Join(m.configDir, unfinishedFile))
	m.packaged = isPackaged(filepath.Join(m.configDir, configFile))
	certified := durable.Exists(m.dir().Path(trust.AgentFile)) || durable.Exists(m.dir().Path(trust.CAFile))
	if token, again := strings.CutPrefix(string(mark), m.purpose+"\n"); again && (!repairs || certified || m.packaged) {
		m.token, m.again = token, true
		return nil
	}
	if len(mark) > 0 && !repairs {
		return refuse("an init or join with another cluster, role, region or data directory was not finished here: repeat that one, or run steppe reset")
	}
	lost := m.settingsLost()
	for _, path := range m.configFiles() {
		if m.before == nil && !isPackaged(path) && !lost {
			return m.occupied(path)
		}
	}
	if repairs && (m.before != nil || certified) {
		m.packaged = false
		return m.checkOwner()
	}
	if m.before != nil && m.before.Key() != "" {
		return m.occupied(filepath.Join(m.configDir, configFile))
	}
	for _, name := range []string{trust.AgentFile, "server", "client"} {
		entries, err := os.ReadDir(m.dir().Path(name)) // a reset leaves an empty directory if it is a mount point
		used := len(entries) > 0 || err != nil && durable.Exists(m.dir().Path(name))
		if used && (!m.packaged || m.dataDir != base.DefaultDataDir || name == trust.AgentFile) {
			return m.occupied(m.dataDir)
		}
	}
	return nil
}

func (m *machine) occupied(path string) error {
	if m.settingsLost() && durable.Exists(m.dir().Path(trust.CAFile)) {
		return refuse("this machine belongs to a cluster (%s), but %s is lost. Nothing was changed.\n"+
			"steppe join brings it back. To begin anew, run steppe reset first, which keeps the volumes", m.dataDir, filepath.Join(m.configDir, configFile))
	}
	return refuse(`this machine has an agent already (%s), and nothing was changed.
  To start it:                 %s
  To secure its cluster:       steppe operator secure
  To add a machine:            steppe join-token create
  To begin anew:               steppe reset, which keeps the volumes; move away a configuration that you wrote yourself
  For a second agent:          give -config-dir and -data-dir`, path, m.startLine())
}

// check reads the configuration as the agent will.
func (m *machine) check() error {
	for option, addr := range map[string]string{"-bind": m.bind, "-advertise": m.advertise} {
		if addr != "" && net.ParseIP(addr) == nil {
			return refuse("%s %q is not an IP address", option, addr)
		}
	}
	if min(m.http, m.rpc, m.serf) < 1 {
		return refuse("a port is a number from 1 to 65535")
	}
	tmp, err := os.MkdirTemp("", "steppe-init-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	draft := filepath.Join(tmp, configFile)
	files := []string{draft}
	if m.before != nil || m.settingsLost() {
		own := filepath.Join(m.configDir, configFile)
		files = slices.Compact(slices.Sorted(slices.Values(append(m.configFiles(), own))))
		files[slices.Index(files, own)] = draft
	}
	if m.with != "" {
		files = slices.DeleteFunc(files, func(path string) bool { return path == filepath.Join(m.configDir, m.withName()) })
		files = append(files, m.with)
	}
	if m.shared != nil {
		files = slices.DeleteFunc(files, func(path string) bool { return path == filepath.Join(m.configDir, config.SharedFile) })
		files = slices.Insert(files, 0, filepath.Join(tmp, config.SharedFile))
		if err := os.WriteFile(files[0], m.shared, 0o600); err != nil {
			return err
		}
	}
	m.cfg = config.Default()
	if err := os.WriteFile(draft, m.text(), 0o600); err != nil {
		return err
	}
	if err := config.Load(files, m.cfg); err != nil {
		return err
	}
	if err := m.cfg.ResolveTemplates(); err != nil {
		return err
	}
	if c := m.cfg; c.DataDir != m.dataDir || c.Region != m.region || c.Key() != "" || c.TLS.RPC ||
		c.TLS.HTTP || c.Server.Enabled != m.server || !c.ACL.Enabled {
		return refuse("%s may not change data_dir, region, encrypt, tls, server.enabled or acl.enabled", cmp.Or(m.with, "the other files of "+m.configDir))
	}
	if base.Given(m.flags, "allow-upgrade") && m.cfg.AllowUpgrade != m.upgrades {
		return refuse("-allow-upgrade contradicts allow_upgrade in %s", cmp.Or(m.with, "another file of "+m.configDir))
	}
	if _, err := m.cfg.Validate(); err != nil {
		return refuse("%s", regexp.MustCompile(regexp.QuoteMeta(draft)+`:\d+: `).ReplaceAllString(err.Error(), ""))
	}
	return nil
}

// text generates the configuration file, preserving the settings of an earlier one.
func (m *machine) text() []byte {
	header := ""
	f, _ := m.settings() // error ignored: inspect has already reported a broken file
	if f == nil {
		f = hclwrite.NewEmptyFile()
		header = config.ManagedMark + " Certificates are in data_dir, and renew by themselves.\n"
	}
	texts := func(b *hclwrite.Body, pairs ...string) {
		for p := range slices.Chunk(pairs, 2) {
			if p[1] != "" {
				b.SetAttributeValue(p[0], cty.StringVal(p[1]))
			}
		}
	}
	list := func(b *hclwrite.Body, name string, items []string) {
		var values []cty.Value
		for _, item := range items {
			values = append(values, cty.StringVal(item))
			b.SetAttributeValue(name, cty.ListVal(values))
		}
	}
	block := func(name string) *hclwrite.Body {
		if b := f.Body().FirstMatchingBlock(name, nil); b != nil {
			return b.Body()
		}
		f.Body().AppendNewline()
		return f.Body().AppendNewBlock(name, nil).Body()
	}
	texts(f.Body(), "name", m.name, "region", m.region, "datacenter", m.dc, "data_dir", m.dataDir,
		"bind_addr", m.bind, "encrypt", base64.StdEncoding.EncodeToString(m.key))
	if f.Body().GetAttribute("allow_upgrade") == nil || base.Given(m.flags, "allow-upgrade") {
		f.Body().SetAttributeValue("allow_upgrade", cty.BoolVal(m.upgrades))
	}
	if m.advertise != "" {
		texts(block("advertise"), "http", m.advertise, "rpc", m.advertise, "serf", m.advertise)
		if m.server && m.wan != config.NoWAN && m.advertise != cmp.Or(m.bind, config.OutwardIP()) {
			texts(block("advertise"), "wan", m.advertise)
		}
	}
	for _, p := range []struct {
		name      string
		is, usual int
	}{{"http", m.http, config.DefaultHTTPPort}, {"rpc", m.rpc, config.DefaultRPCPort},
		{"serf", m.serf, config.DefaultSerfPort}, {"wan", m.wan, config.DefaultWANPort}} {
		if p.is != p.usual {
			block("ports").SetAttributeValue(p.name, cty.NumberIntVal(int64(p.is)))
		}
	}
	block("acl").SetAttributeValue("enabled", cty.True)
	block("client").SetAttributeValue("enabled", cty.BoolVal(m.client))
	m.setPublicAddress(block("client"))
	if m.server {
		block("server").SetAttributeValue("enabled", cty.True)
		if len(m.peers) == 0 {
			block("server").SetAttributeValue("bootstrap_expect", cty.NumberIntVal(1))
		}
		list(block("server"), "retry_join", m.peers)
		list(block("server"), "retry_join_wan", m.wanPeers)
	} else {
		if server := f.Body().FirstMatchingBlock("server", nil); server != nil {
			server.Body().SetAttributeValue("enabled", cty.False)
		}
		list(block("client"), "servers", m.peers)
	}
	return append([]byte(header), f.Bytes()...)
}

// setPublicAddress adds the address for DNS records to the block client, unless the operator has written one there.
func (m *machine) setPublicAddress(client *hclwrite.Body) {
	if m.publicAddress == "" {
		return
	}
	ingress := client.FirstMatchingBlock("ingress", nil)
	if ingress == nil {
		ingress = client.AppendNewBlock("ingress", nil)
	}
	if ingress.Body().GetAttribute("public_address") == nil {
		ingress.Body().SetAttributeValue("public_address", cty.StringVal(m.publicAddress))
	}
}

// id returns the agent's id, even while an agent is running and has the data directory locked.
func (m *machine) id() (string, error) {
	if text, _ := os.ReadFile(m.dir().Path("agent-id")); len(text) > 0 {
		return strings.TrimSpace(string(text)), nil
	}
	dir, err := datadir.Open(m.dataDir)
	if err != nil {
		return "", err
	}
	return dir.ID(), dir.Close()
}

// write calls the given function to put the credentials into the data directory, and then writes the configuration.
// In this order no agent can start on the network without credentials.
func (m *machine) write(credentials func(*datadir.Dir) error) error {
	if err := durable.MkdirAll(m.configDir, 0o755); err != nil {
		return err
	}
	if err := m.stopService(); err != nil {
		return err
	}
	dir, err := datadir.Open(m.dataDir)
	if model.CodeOf(err) == model.CodeConflict {
		return refuse("%w, or stop that one and run this again", err)
	} else if err != nil {
		return err
	}
	defer dir.Close()
	if err := durable.WriteFile(filepath.Join(m.configDir, unfinishedFile), []byte(m.purpose+"\n"+m.token), 0o600); err != nil {
		return err
	}
	if err := credentials(dir); err != nil {
		return err
	}
	if err := m.dropPackaged(dir); err != nil {
		return err
	}
	if m.shared != nil {
		if err := durable.WriteFile(filepath.Join(m.configDir, config.SharedFile), m.shared, 0o600); err != nil {
			return err
		}
	}
	if m.with != "" {
		text, err := os.ReadFile(m.with)
		if err != nil {
			return err
		}
		if err := durable.WriteFile(filepath.Join(m.configDir, m.withName()), text, 0o600); err != nil {
			return err
		}
	}
	return durable.WriteFile(filepath.Join(m.configDir, configFile), m.text(), 0o600)
}

// withName returns the name under which the file given with -with is copied into the configuration directory. The
// agent reads it after configFile.
func (m *machine) withName() string {
	if filepath.Ext(m.with) == ".json" {
		return "with.json"
	}
	return "with.hcl"
}

// finish marks the setup as complete, so that running the command again can no longer overwrite its files.
func (m *machine) finish() error {
	return errors.Join(m.dir().Joined(), os.Remove(filepath.Join(m.configDir, unfinishedFile)))
}

// localHost returns where this machine reaches its own agent, as host:port.
func (m *machine) localHost() (addr string, loopback bool) {
	ip := net.ParseIP(cmp.Or(m.cfg.Addresses.HTTP, m.cfg.BindAddr))
	if ip.IsUnspecified() {
		ip = net.IPv4(127, 0, 0, 1)
	}
	return net.JoinHostPort(ip.String(), strconv.Itoa(m.cfg.Ports.HTTP)), ip.IsLoopback()
}

// localURL returns the URL at which commands on this machine reach its agent.
func (m *machine) localURL() string {
	addr, loopback := m.localHost()
	if loopback {
		return "http://" + addr
	}
	return "https://" + addr
}

// remember saves the cluster's CA and the token for these addresses, for the user's later commands.
func (m *machine) remember(o *base.IO, addresses ...string) {
	pem, err := os.ReadFile(m.dir().Path(trust.CAFile))
	for _, address := range append(addresses, m.localURL()) {
		if err == nil {
			_, err = base.SaveAuthority(address, pem)
		}
		if err == nil && m.token != "" {
			_, err = base.SaveToken(address, m.token)
		}
	}
	if err == nil {
		err = base.SaveDefault(m.localURL(), m.token != "")
	}
	if err == nil {
		err = base.SaveDataDir(m.localURL(), m.dataDir)
	}
	if err != nil {
		o.Say("Warning: your commands need NOMAD_ADDR, NOMAD_CACERT and NOMAD_TOKEN, which were not saved: %v", err)
	}
	if all, _ := base.ReadContexts(); all.InUse() != base.NoContext {
		o.Say("Your commands still use context %s. For this machine's cluster: steppe context use %s", base.Clean(all.InUse()), base.NoContext)
	}
}
