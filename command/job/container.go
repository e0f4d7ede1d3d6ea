package job

import (
	"cmp"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// container holds the Docker-style options of `steppe run IMAGE`.
type container struct {
	image   string
	command []string
	kept    []string // the VOLUME paths of the image that get lasting volumes

	name, memory, gpus, user, workDir, network, hostname string
	ports, env, envFiles, volumes, domains               base.Strings
	cpu, count, domainPort                               int
	privileged, once, init                               bool
	entrypoint                                           *string // nil: the image's
}

// port is a port published with -p.
type port struct {
	label        string
	host, inside int    // a host port of 0 is chosen dynamically
	network      string // "" for the node's address
}

// allGPUs is Docker's usual value of -gpus. It means one here, because a job is sized before its node is known.
const allGPUs = "all"

// notName matches the characters that are not allowed in a generated job name.
var notName = regexp.MustCompile(`[^a-zA-Z0-9_.-]+`)

var variableName = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_.-]*$`)

// jobName returns the job's name if -name does not say it: the image's, without registry and tag.
func (c *container) jobName() string {
	if c.name != "" {
		return c.name
	}
	ref, _, _ := strings.Cut(c.image, "@")
	name, _, _ := strings.Cut(path.Base(ref), ":")
	return cmp.Or(strings.Trim(notName.ReplaceAllString(name, "-"), "-."), "container")
}

// hcl writes the job file of the container.
func (c *container) hcl(name string) ([]byte, error) {
	ports, err := c.readPorts()
	if err != nil {
		return nil, err
	}
	env, err := c.readEnv()
	if err != nil {
		return nil, err
	}
	f := hclwrite.NewEmptyFile()
	job := f.Body().AppendNewBlock("job", []string{name}).Body()
	if c.once {
		job.SetAttributeValue("type", cty.StringVal(model.JobTypeBatch))
		// Its user sees how it ends.
		job.SetAttributeValue("meta", cty.ObjectVal(map[string]cty.Value{alert.MetaAlerts: cty.StringVal(alert.Off)}))
	}
	group := job.AppendNewBlock("group", []string{name}).Body()
	if c.count != 1 {
		group.SetAttributeValue("count", cty.NumberIntVal(int64(c.count)))
	}
	set := func(block, name string, v cty.Value) {
		group.AppendNewBlock(block, nil).Body().SetAttributeValue(name, v)
	}
	if c.once {
		set("restart", "attempts", cty.NumberIntVal(0))
		set("reschedule", "attempts", cty.NumberIntVal(0))
	} else { // keep it short, because somebody is waiting at a terminal
		set("update", "min_healthy_time", cty.StringVal("2s"))
	}
	if len(ports) > 0 || c.hostname != "" {
		c.declareNetwork(group, ports)
	}
	c.declareVolumes(group, name)
	group.AppendNewline()
	task := group.AppendNewBlock("task", []string{name}).Body()
	task.SetAttributeValue("driver", cty.StringVal("docker"))
	if c.user != "" {
		task.SetAttributeValue("user", cty.StringVal(literal(c.user)))
	}
	if err := c.config(task, ports); err != nil {
		return nil, err
	}
	c.mountVolumes(task, name)
	if len(env) > 0 {
		task.AppendNewline()
		values := make(map[string]cty.Value, len(env))
		for _, kv := range env {
			values[kv[0]] = cty.StringVal(literal(kv[1]))
		}
		task.SetAttributeValue("env", cty.ObjectVal(values)) // a name with a dot cannot be an attribute
	}
	if err := cmp.Or(c.resources(task), c.service(task, name)); err != nil {
		return nil, err
	}
	return hclwrite.Format(f.Bytes()), nil
}

func (c *container) declareNetwork(group *hclwrite.Body, ports []port) {
	network := group.AppendNewBlock("network", nil).Body()
	if c.hostname != "" {
		network.SetAttributeValue("hostname", cty.StringVal(c.hostname))
	}
	for _, p := range ports {
		b := network.AppendNewBlock("port", []string{p.label}).Body()
		if p.host != 0 {
			b.SetAttributeValue("static", cty.NumberIntVal(int64(p.host)))
		}
		b.SetAttributeValue("to", cty.NumberIntVal(int64(p.inside)))
		if p.network != "" {
			b.SetAttributeValue("host_network", cty.StringVal(p.network))
		}
	}
}

// config writes the task's config block.
func (c *container) config(task *hclwrite.Body, ports []port) error {
	task.AppendNewline()
	body := task.AppendNewBlock("config", nil).Body()
	body.SetAttributeValue("image", setting(c.image))
	var labels []string
	for _, p := range ports {
		labels = append(labels, p.label)
	}
	set := func(name string, list []string) {
		if len(list) > 0 {
			body.SetAttributeValue(name, texts(list))
		}
	}
	set("ports", labels)
	if c.entrypoint != nil {
		words := strings.Fields(*c.entrypoint)
		if len(words) == 0 && len(c.command) == 0 {
			return model.Errorf(model.CodeInvalid, `-entrypoint "" switches the image's program off: give a command after the image`)
		}
		if len(words) == 0 {
			words = []string{""}
		}
		set("entrypoint", words)
	}
	if len(c.command) > 0 {
		body.SetAttributeValue("command", setting(c.command[0]))
		set("args", c.command[1:])
	}
	for _, v := range c.volumes {
		if from, to, ok := strings.Cut(v, ":"); !ok || from == "" || !strings.HasPrefix(to, "/") {
			return model.Errorf(model.CodeInvalid, "-v %q: write name:/path, or /path/of/the/machine:/path", v)
		}
	}
	set("volumes", c.volumes)
	for _, s := range [][2]string{{"work_dir", c.workDir}, {"network_mode", c.network}} {
		if s[1] != "" {
			body.SetAttributeValue(s[0], setting(s[1]))
		}
	}
	if c.init {
		body.SetAttributeValue("init", cty.True)
	}
	if c.privileged {
		body.SetAttributeValue("privileged", cty.True)
	}
	return nil
}

func (c *container) resources(task *hclwrite.Body) error {
	if c.cpu == 0 && c.memory == "" && c.gpus == "" {
		return nil
	}
	task.AppendNewline()
	body := task.AppendNewBlock("resources", nil).Body()
	if c.cpu != 0 {
		body.SetAttributeValue("cpu", cty.NumberIntVal(int64(c.cpu)))
	}
	if c.memory != "" {
		bytes, err := humanize.ParseBytes(binary(c.memory))
		if err != nil || bytes < 1<<20 {
			return model.Errorf(model.CodeInvalid, "-m %q is not an amount of memory, such as 512m or 2g", c.memory)
		}
		body.SetAttributeValue("memory", cty.NumberIntVal(int64(bytes>>20)))
	}
	if c.gpus != "" {
		count, err := strconv.Atoi(c.gpus)
		if c.gpus == allGPUs {
			count = 1
		} else if err != nil || count < 1 {
			return model.Errorf(model.CodeInvalid, "-gpus %q: write the number of GPUs, such as 1; the scheduler chooses the cards", c.gpus)
		}
		body.AppendNewBlock("device", []string{"gpu"}).Body().SetAttributeValue("count", cty.NumberIntVal(int64(count)))
	}
	return nil
}

// binary rewrites a Docker size to use binary units, because Docker's 512m means mebibytes.
func binary(amount string) string {
	amount = strings.ToLower(strings.TrimSpace(amount))
	for _, unit := range []string{"k", "m", "g", "t"} {
		if n, ok := strings.CutSuffix(strings.TrimSuffix(amount, "b"), unit); ok {
			return n + unit + "ib"
		}
	}
	return amount
}

// literal escapes ${ so that nodes do not interpolate s.
func literal(s string) string { return strings.ReplaceAll(s, "${", "$${") }

// setting escapes a string for a driver's config, which nodes evaluate as an HCL template.
func setting(s string) cty.Value {
	return cty.StringVal(strings.ReplaceAll(literal(s), "%{", "%%{"))
}

func texts(list []string) cty.Value {
	out := make([]cty.Value, len(list))
	for i, s := range list {
		out[i] = setting(s)
	}
	return cty.ListVal(out)
}

// publishForm is [[ADDRESS:]HOST:]CONTAINER[/PROTOCOL], where both ports may be ranges.
var publishForm = regexp.MustCompile(`^(?:(?:(\[[^]]*\]|[^:]*):)?([\d-]*):)?([\d-]+)(?i:/tcp|/udp)?$`)

// hostNetworks maps each supported host IP of a published port to its host network.
var hostNetworks = map[string]string{"": "", "0.0.0.0": "", "[::]": "", "127.0.0.1": "loopback", "localhost": "loopback"}

// portRange reads 80 or 80-82; n is 0 for anything else.
func portRange(text string) (first, n int) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, err := strconv.Atoi(from)
	last, lastErr := strconv.Atoi(to)
	if err != nil || lastErr != nil || first < 1 || last < first || last > model.MaxPort {
		return 0, 0
	}
	return first, last - first + 1
}

// readPort reads one -p.
func readPort(text string) ([]port, error) {
	malformed := model.Errorf(model.CodeInvalid, "-p %q: write HOST:CONTAINER, such as 8080:80 or 8000-8002:80-82, or the container's port alone", text)
	m := publishForm.FindStringSubmatch(text)
	if m == nil {
		return nil, malformed
	}
	network, known := hostNetworks[m[1]]
	host, hosts := portRange(m[2])
	inside, n := portRange(m[3])
	switch {
	case n == 0, hosts == 0 && strings.Trim(m[2], "0") != "":
		return nil, malformed
	case hosts > 0 && hosts != n:
		return nil, model.Errorf(model.CodeInvalid, "-p %q: the two ranges need the same length; the container's port alone takes any free one", text)
	case !known:
		return nil, model.Errorf(model.CodeInvalid,
			"-p %q: only 127.0.0.1 can be chosen here; for another address write the job with -o FILE, and add host_network", text)
	}
	ports := make([]port, n)
	for i := range ports {
		ports[i] = port{label: "p" + strconv.Itoa(inside+i), inside: inside + i, network: network}
		if hosts > 0 {
			ports[i].host = host + i
		}
	}
	return ports, nil
}

// readPorts reads all -p, and gives each port a label of its own.
func (c *container) readPorts() ([]port, error) {
	var out []port
	seen := map[port]bool{}
	labels := map[string]bool{}
	for _, text := range c.ports {
		ports, err := readPort(text)
		if err != nil {
			return nil, err
		}
		for _, p := range ports {
			if seen[p] { // the same port for tcp and udp: one port covers both
				continue
			}
			seen[p] = true
			for labels[p.label] {
				p.label += "_" + strconv.Itoa(p.host)
			}
			labels[p.label] = true
			out = append(out, p)
		}
	}
	return out, nil
}

// readEnv reads -env-file and -e; later values win. An entry is KEY=value, or KEY to copy the value from this
// process's environment.
func (c *container) readEnv() ([][2]string, error) {
	var lines []string
	for _, file := range c.envFiles {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%w", err)
		}
		for line := range strings.Lines(string(textfile.Decode(data))) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				lines = append(lines, line)
			}
		}
	}
	var out [][2]string
	for _, kv := range append(lines, c.env...) {
		key, value, set := strings.Cut(kv, "=")
		if !set {
			if value, set = os.LookupEnv(key); !set {
				continue
			}
		}
		if !variableName.MatchString(key) {
			return nil, model.Errorf(model.CodeInvalid, "-e: %q is not a valid variable name: write KEY=value", key)
		}
		out = slices.DeleteFunc(out, func(o [2]string) bool { return o[0] == key })
		out = append(out, [2]string{key, value})
	}
	return out, nil
}
