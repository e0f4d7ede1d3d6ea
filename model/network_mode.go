package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Kinds of networks that only some nodes provide. The mode of such a network is "KIND/NAME".
const (
	// NetworkCNI is a network that is defined by a CNI .conflist file.
	NetworkCNI = "cni"
	// NetworkPlugin is the network of a plugin in plugin_dir.
	NetworkPlugin = "plugin"
)

// Prefixes of node attributes.
const (
	// AttrNetworkMode, followed by a mode such as "cni/NAME", is the node attribute that marks that network as working.
	AttrNetworkMode = "steppe.network.mode."
	// AttrNetworkModeProblem, followed by a mode such as "cni/NAME", is the node attribute that says why that network does not
	// work. For an unreadable CNI .conflist file, NAME is the file's name.
	AttrNetworkModeProblem = "unique.steppe.network.mode_problem."
)

// maxNetworkName limits the NAME of a mode, in bytes.
const maxNetworkName = 128

// SplitNetworkMode splits a mode of the form "cni/NAME" or "plugin/NAME" into kind and name. Both are "" for any other mode.
func SplitNetworkMode(mode string) (kind, name string) {
	kind, name, found := strings.Cut(mode, "/")
	if !found || kind != NetworkCNI && kind != NetworkPlugin {
		return "", ""
	}
	return kind, name
}

// NamedNetwork returns the mode of the group's network if that is "cni/NAME" or "plugin/NAME", and otherwise "".
func (g *TaskGroup) NamedNetwork() string {
	if g == nil || len(g.Networks) == 0 || g.Networks[0] == nil {
		return ""
	}
	if kind, _ := SplitNetworkMode(g.Networks[0].Mode); kind == "" {
		return ""
	}
	return g.Networks[0].Mode
}

// NetworkArgs returns the arguments of the group's cni block.
func (g *TaskGroup) NetworkArgs() map[string]string {
	if g.NamedNetwork() == "" || g.Networks[0].CNI == nil {
		return nil
	}
	return g.Networks[0].CNI.Args
}

// LacksNetwork says why a named network cannot be used on the node, and what to do. It returns "" if the network
// works, or if the mode is not that of a named network.
func (n *Node) LacksNetwork(mode string) string {
	kind, name := SplitNetworkMode(mode)
	switch problem := n.Attributes[AttrNetworkModeProblem+mode]; {
	case kind == "" || n.Attributes[AttrNetworkMode+mode] != "":
		return ""
	case problem != "":
		return fmt.Sprintf("its network %q does not work: %s", mode, problem)
	case kind == NetworkCNI:
		return fmt.Sprintf("it lacks the network %q: put a conflist with the name %q into its cni_config_dir", mode, name)
	}
	return fmt.Sprintf("it lacks the network %q: put the network plugin %q into its plugin_dir, name it in a plugin block, and restart the agent", mode, name)
}

// namedNetwork checks the mode and the cni block of a group's network.
func (v *validator) namedNetwork(p Path, n *NetworkResource) {
	kind, name := SplitNetworkMode(n.Mode)
	if kind != "" && !PlainName(name, maxNetworkName, "_.-") {
		v.add(p.Attr("mode"), "letters, digits and _ . -, at most 128", "%q is not the name of a network", shorten(name))
	}
	if n.CNI == nil {
		return
	}
	at := p.Attr("cni")
	if kind == "" {
		v.add(at, `write mode = "cni/NAME", or delete the block`, "the network's mode takes no arguments")
	}
	for _, key := range seq.SortedKeys(n.CNI.Args) {
		switch {
		case key == "" || strings.ContainsAny(key, ";=") || strings.Contains(n.CNI.Args[key], ";"):
			v.add(at.Attr("args"), "a name has no ; or =, and a value no ;", "the argument %q cannot be passed", shorten(key))
		case slices.Contains([]string{"NOMAD_REGION", "NOMAD_NAMESPACE", "NOMAD_JOB_ID", "NOMAD_GROUP_NAME", "NOMAD_ALLOC_ID"}, key):
			v.add(at.Attr("args"), "choose another name", "the argument %q is reserved: the node sets it", shorten(key))
		}
	}
}
