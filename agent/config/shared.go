package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/hcltree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
)

// SharedFile holds the settings that a machine got when it joined. Its name sorts first, so every other file overrides it.
const SharedFile = "00-cluster.hcl"

// ownSettings describe one machine, or are decided by steppe join.
const ownSettings = `name region data_dir bind_addr addresses advertise ports encrypt tls allow_upgrade
	server.enabled server.bootstrap_expect server.encrypt server.retry_join server.start_join server.server_join
	server.redundancy_zone server.non_voting_server
	client.enabled client.servers client.server_join client.state_dir client.alloc_dir client.host_volumes_dir client.host_volume client.host_network
	client.network_interface client.ingress.address client.ingress.public_address
	client.cpu_total_compute client.memory_total_mb client.disk_total_mb client.disk_free_mb client.reservable_cores`

// Shared returns, in HCL, what a server hands to a joining machine: the settings that steppe init -with gave it, or else those that
// it got when it joined. left names the settings that it keeps to itself.
func (c *Config) Shared(toServer bool) (text string, left []string, err error) {
	source := ""
	for _, path := range c.Files {
		if name := filepath.Base(path); name == SharedFile || c.Server.BootstrapExpect > 0 && (name == "with.hcl" || name == "with.json") {
			source = path
		}
	}
	src, err := os.ReadFile(source)
	if os.IsNotExist(err) || !c.Managed() {
		return "", nil, nil
	}
	if err == nil {
		src, err = textfile.Decode(source, src)
	}
	items, diags := hcltree.Read(source, src)
	if err != nil || diags.HasErrors() { // the details could quote a secret to the joining machine
		return "", nil, fmt.Errorf("the server cannot read its %s, whose settings a joining machine gets: correct that file", source)
	}
	w := sharer{own: strings.Fields(ownSettings)}
	if !toServer {
		w.own = append(w.own, "server", "autopilot")
	}
	text = string(hclwrite.Format([]byte(w.body(items, ""))))
	return text, w.left, nil
}

// sharer writes settings as HCL, without those whose paths are in own.
type sharer struct{ own, left []string }

func (w *sharer) body(items []*hcltree.Item, prefix string) string {
	var out strings.Builder
	for _, it := range items {
		path := prefix + it.Key
		words := []string{it.Key}
		if !hclsyntax.ValidIdentifier(it.Key) {
			words[0] = strconv.Quote(it.Key)
		}
		if slices.Contains(w.own, path) {
			w.left = append(w.left, path)
			continue
		}
		for _, label := range it.Labels {
			words = append(words, strconv.Quote(label.Text))
		}
		if !it.Block {
			words = append(words, "=")
		}
		fmt.Fprintln(&out, strings.Join(words, " "), w.value(it.Value, path))
	}
	return out.String()
}

func (w *sharer) value(v *hcltree.Value, path string) string {
	switch {
	case v.IsObject():
		return "{\n" + w.body(v.Object, path+".") + "}"
	case v.IsList:
		return "[" + strings.Join(seq.Map(v.List, func(e *hcltree.Value) string { return w.value(e, path) }), ", ") + "]"
	case v.Literal.Type() == cty.String && !v.Literal.IsNull():
		return strings.ReplaceAll(strconv.Quote(v.Literal.AsString()), "${", `\u0024{`) // HCL 1 does not know the escape $${
	}
	return string(hclwrite.TokensForValue(v.Literal).Bytes())
}
