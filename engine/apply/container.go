package apply

import (
	"cmp"
	"fmt"
	"iter"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/dustin/go-humanize"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
	"golang.org/x/text/unicode/norm"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/reach"
)

// Container holds the Docker-style options of `steppe run IMAGE`.
type Container struct {
	Image   string
	Command []string
	Parsing FileOptions // for the job file that is written
	kept    []string    // the image's VOLUME paths that get persistent volumes

	Name, Memory, GPUs, User, WorkDir, Network, Hostname string
	Ports, Env, EnvFiles, Volumes, Domains               []string
	CPU, Count, DomainPort                               int
	CPUs                                                 float64 // the CPU limit, in cores
	Privileged, Once, Init, NoHealthCheck                bool
	Entrypoint                                           *string // nil means use the image's entrypoint
	// Secrets are KEY=value, like Env. Release is the release command, and Reason describes the release.
	Secrets         []string
	Release, Reason string

	values, secrets map[string]string // the environment, once it is read
	declared        map[string]bool   // the names that come from Secrets
	present         apps.Unit         // the task that the container replaces, whose variables keep their marks
	// fitCluster sets these: the secrets go into a variable, another job has the service's name.
	hides, nameTaken bool
	exposes          bool // the image declares a port
	priority         int  // the namespace's highest, or 0
}

// port is a port published with -p.
type port struct {
	label        string
	host, inside int    // a host port of 0 is chosen dynamically
	network      string // "" for the node's address
	limits       convert.PortLimits
}

// AllGPUs is Docker's usual value of -gpus. Here it requests a single GPU, because a job's resources are fixed before its node is chosen.
const AllGPUs = "all"

// notName matches the characters that are not allowed in a generated job name.
var notName = lazy.Regexp(`[^a-zA-Z0-9_.-]+`)

var variableName = lazy.Regexp(`^[a-zA-Z_][a-zA-Z0-9_.-]*$`)

// JobName returns the job name to use when -name is not given: the image's name without registry and tag.
func (c *Container) JobName() string {
	if c.Name != "" {
		return c.Name
	}
	ref, _, _ := strings.Cut(c.Image, "@")
	name, _, _ := strings.Cut(path.Base(ref), ":")
	return cmp.Or(strings.Trim(notName().ReplaceAllString(name, "-"), "-."), "container")
}

// HCL writes the job file of the container.
func (c *Container) HCL(name string) ([]byte, error) {
	ports, err := c.readPorts()
	if err != nil {
		return nil, err
	}
	f := hclwrite.NewEmptyFile()
	job := f.Body().AppendNewBlock("job", []string{name}).Body()
	if c.Once {
		job.SetAttributeValue("type", cty.StringVal(model.JobTypeBatch))
	}
	if meta := c.meta(ports); len(meta) > 0 {
		job.SetAttributeValue("meta", cty.ObjectVal(meta))
	}
	if c.priority > 0 && c.priority < model.DefaultPriority {
		job.SetAttributeValue("priority", cty.NumberIntVal(int64(c.priority)))
	}
	group := job.AppendNewBlock("group", []string{name}).Body()
	if c.Count != 1 {
		group.SetAttributeValue("count", cty.NumberIntVal(int64(c.Count)))
	}
	set := func(block, name string, v cty.Value) {
		group.AppendNewBlock(block, nil).Body().SetAttributeValue(name, v)
	}
	if c.Once {
		set("restart", "attempts", cty.NumberIntVal(0))
		set("reschedule", "attempts", cty.NumberIntVal(0))
	} else { // keep it short, because somebody is waiting at a terminal
		update := group.AppendNewBlock("update", nil).Body()
		update.SetAttributeValue("min_healthy_time", cty.StringVal("2s"))
		update.SetAttributeValue("order", cty.StringVal(model.OrderAuto))
	}
	if len(ports) > 0 || c.Hostname != "" {
		c.declareNetwork(group, ports)
	}
	c.declareVolumes(group, name)
	group.AppendNewline()
	task := group.AppendNewBlock("task", []string{name}).Body()
	task.SetAttributeValue("driver", cty.StringVal("docker"))
	if c.User != "" {
		task.SetAttributeValue("user", cty.StringVal(literal(c.User)))
	}
	if err := c.config(task, ports); err != nil {
		return nil, err
	}
	c.mountVolumes(task, name)
	if err := c.writeEnv(task, name); err != nil {
		return nil, err
	}
	if err := c.resources(task); err != nil {
		return nil, err
	}
	if err := c.service(task, name); err != nil {
		return nil, err
	}
	c.namedPorts(task, name, ports)
	if !c.Once && !c.NoHealthCheck {
		task.AppendNewBlock("image_check", nil)
	}
	return hclwrite.Format(f.Bytes()), nil
}

func (c *Container) meta(ports []port) map[string]cty.Value {
	meta := map[string]cty.Value{}
	if c.Once { // its user sees the result directly, and needs no alert
		meta[alert.MetaAlerts], meta[apps.MetaOnce] = cty.StringVal(alert.Off), cty.StringVal("true")
	} else if c.Release != "" {
		meta[apps.MetaRelease] = cty.StringVal(c.Release)
	}
	if dynamic := seq.Select(ports, func(p port) bool { return p.host == 0 && p.network == "" }); len(dynamic) > 0 {
		meta[reach.MetaPublished] = cty.StringVal(strings.Join(seq.Map(dynamic, func(p port) string { return p.label }), ","))
	}
	if slices.ContainsFunc(c.Volumes, func(v string) bool { return !strings.HasPrefix(v, "/") }) {
		meta[apps.MetaSharesVolumes] = cty.StringVal("true")
	}
	if c.networkMode() != c.Network {
		meta[reach.MetaJoins] = cty.StringVal(literal(c.Network))
	}
	return meta
}

// networkMode returns the value of -network, unless that names a Compose network.
func (c *Container) networkMode() string {
	if slices.Contains([]string{model.NetworkBridge, model.NetworkHost, model.NetworkNone, "default"}, c.Network) || strings.ContainsAny(c.Network, ":/") {
		return c.Network
	}
	return ""
}

func (c *Container) declareNetwork(group *hclwrite.Body, ports []port) {
	network := group.AppendNewBlock("network", nil).Body()
	if c.Hostname != "" {
		network.SetAttributeValue("hostname", cty.StringVal(c.Hostname))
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
		if p.limits.Protocol != "" {
			b.SetAttributeValue("protocol", cty.StringVal(p.limits.Protocol))
		}
		if p.limits.Family != "" {
			b.SetAttributeValue("family", cty.StringVal(p.limits.Family))
		}
	}
}

// config writes the task's config block.
func (c *Container) config(task *hclwrite.Body, ports []port) error {
	task.AppendNewline()
	body := task.AppendNewBlock("config", nil).Body()
	body.SetAttributeValue("image", setting(c.Image))
	labels := seq.Map(ports, func(p port) string { return p.label })
	set := func(name string, list []string) {
		if len(list) > 0 {
			body.SetAttributeValue(name, texts(list))
		}
	}
	set("ports", labels)
	if c.Entrypoint != nil {
		words := strings.Fields(*c.Entrypoint)
		if len(words) == 0 && len(c.Command) == 0 {
			return model.Errorf(model.CodeInvalid, `-entrypoint "" switches the image's program off: give a command after the image`)
		}
		if len(words) == 0 {
			words = []string{""}
		}
		set("entrypoint", words)
	}
	if len(c.Command) > 0 {
		body.SetAttributeValue("command", setting(c.Command[0]))
		set("args", c.Command[1:])
	}
	for _, v := range c.Volumes {
		if from, to, ok := strings.Cut(v, ":"); !ok || from == "" || !strings.HasPrefix(to, "/") {
			return model.Errorf(model.CodeInvalid, "-v %q: write name:/path, or /path/of/the/machine:/path", v)
		}
	}
	set("volumes", c.Volumes)
	for _, s := range [][2]string{{"work_dir", c.WorkDir}, {"network_mode", c.networkMode()}} {
		if s[1] != "" {
			body.SetAttributeValue(s[0], setting(s[1]))
		}
	}
	if c.Init {
		body.SetAttributeValue("init", cty.True)
	}
	if c.Privileged {
		body.SetAttributeValue("privileged", cty.True)
	}
	return nil
}

func (c *Container) resources(task *hclwrite.Body) error {
	if c.CPU == 0 && c.CPUs == 0 && c.Memory+c.GPUs == "" {
		return nil
	}
	task.AppendNewline()
	body := task.AppendNewBlock("resources", nil).Body()
	if c.CPU != 0 {
		body.SetAttributeValue("cpu", cty.NumberIntVal(int64(c.CPU)))
	}
	if c.CPUs != 0 {
		if valid := c.CPUs >= model.MinCPULimit && c.CPUs <= model.MaxCPULimit; !valid {
			return model.Errorf(model.CodeInvalid, "-cpus must be %g to %d cores, but is %g", model.MinCPULimit, model.MaxCPULimit, c.CPUs)
		}
		body.SetAttributeValue("cpu_limit", cty.NumberFloatVal(c.CPUs))
	}
	if c.Memory != "" {
		memory, err := Megabytes("-m", c.Memory)
		if err != nil {
			return err
		}
		body.SetAttributeValue("memory", cty.NumberIntVal(int64(memory)))
	}
	if c.GPUs != "" {
		count, err := strconv.Atoi(c.GPUs)
		if c.GPUs == AllGPUs {
			count = 1
		} else if err != nil || count < 1 {
			return model.Errorf(model.CodeInvalid, "-gpus %q: write the number of GPUs, such as 1; the scheduler chooses the cards", c.GPUs)
		}
		body.AppendNewBlock("device", []string{"gpu"}).Body().SetAttributeValue("count", cty.NumberIntVal(int64(count)))
	}
	return nil
}

// Megabytes reads an option's amount of memory, as Docker writes it.
func Megabytes(option, amount string) (int, error) {
	bytes, err := humanize.ParseBytes(binary(amount))
	if err != nil || bytes < 1<<20 {
		return 0, model.Errorf(model.CodeInvalid, "%s %q is not an amount of memory, such as 512m or 2g", option, amount)
	}
	return int(bytes >> 20), nil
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
	out := seq.Map(list, setting)
	return cty.ListVal(out)
}

// publishForm is [[ADDRESS:]HOST:]CONTAINER[/PROTOCOL], where both ports may be ranges.
var publishForm = lazy.Regexp(`^(?:(?:(\[[^]]*\]|[^:]*):)?([\d-]*):)?([\d-]+)(?i:/(tcp|udp))?$`)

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
	m := publishForm().FindStringSubmatch(text)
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
func (c *Container) readPorts() ([]port, error) {
	var out []port
	seen := map[port]int{} // the index in out
	labels := map[string]bool{}
	for _, text := range c.Ports {
		ports, err := readPort(text)
		if err != nil {
			return nil, err
		}
		form := publishForm().FindStringSubmatch(text)
		address, protocol := form[1], form[4]
		for _, p := range ports {
			if i, repeated := seen[p]; repeated { // one port covers the protocols and families of all its entries
				out[i].limits.Allow(address, protocol)
				continue
			}
			seen[p] = len(out)
			p.limits.Allow(address, protocol)
			for labels[p.label] {
				p.label += "_" + strconv.Itoa(p.host)
			}
			labels[p.label] = true
			out = append(out, p)
		}
	}
	return out, nil
}

// readEnv divides the container's variables by their marks.
func (c *Container) readEnv() (plain, secrets map[string]string, err error) {
	if c.values == nil { // a file may be a pipe, so it is read once
		if c.values, c.declared, err = c.parseEnv(); err != nil {
			return nil, nil, err
		}
	}
	plain, secrets = map[string]string{}, map[string]string{}
	for key, value := range c.values {
		if value != "" && (c.declared[key] || c.present.IsSecretInFile(key, value) || !norm.NFC.IsNormalString(value)) { // HCL would normalize it
			secrets[key] = value
		} else {
			plain[key] = value
		}
	}
	c.secrets = secrets
	return plain, secrets, nil
}

// parseEnv reads Secrets, -env-file and -e; later values win. An entry is KEY=value, or KEY to copy the value from this
// process's environment. declared has the names of Secrets.
func (c *Container) parseEnv() (values map[string]string, declared map[string]bool, err error) {
	environment := types.NewMapping(confine.Environ())
	file, err := envfile.ReadFiles(c.EnvFiles, envfile.Literal, environment)
	if err != nil {
		return nil, nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	lines := slices.Clone(c.Secrets)
	for name, value := range file.Values {
		lines = append(lines, name+"="+value)
	}
	values, declared = map[string]string{}, map[string]bool{}
	for i, kv := range slices.Concat(lines, c.Env) {
		key, value, set := strings.Cut(kv, "=")
		if !set {
			if value, set = environment[key]; !set {
				continue
			}
		}
		if !variableName().MatchString(key) && i < len(lines) { // it may be a part of a secret
			return nil, nil, model.Errorf(model.CodeInvalid,
				"a secret or a line of -env-file is not KEY=value: for a value of several lines, use steppe env set -secret")
		}
		if !variableName().MatchString(key) {
			return nil, nil, model.Errorf(model.CodeInvalid, "-e: %q is not a valid variable name: write KEY=value", key)
		}
		values[key], declared[key] = value, i < len(c.Secrets)
	}
	return values, declared, nil
}

// maxNumbers is the highest suffix tried when naming a job after its image, as in web-2.
const maxNumbers = 1000

// ErrNoNumber says that all names of JobNames are taken.
var ErrNoNumber = model.Errorf(model.CodeConflict, "there are %d jobs of this image: give it a -name", maxNumbers)

// JobNames yields the names to try for the job, such as web and web-2.
func (c *Container) JobNames() iter.Seq[string] {
	return func(yield func(string) bool) {
		first := c.JobName()
		more := yield(first)
		for n := 2; more && n <= maxNumbers; n++ {
			more = yield(fmt.Sprintf("%s-%d", first, n))
		}
	}
}

// HasEnded reports whether a job has ended, so that its name can be reused for another container.
func HasEnded(job *model.Job) bool { return job.Stop || job.Status == model.JobStatusDead }

// Repeats reports whether the job that has the container's name must be purged first. Registering the same batch job
// again would leave it complete, and run nothing.
func (c *Container) Repeats(have *model.Job) bool {
	return c.Once && have.Type == model.JobTypeBatch && have.Status == model.JobStatusDead
}

// Parse returns the container's job under a name.
func (c *Container) Parse(o *Session, name string) (*JobFile, error) {
	text, err := c.HCL(name)
	if err != nil {
		return nil, err
	}
	l, err := c.Parsing.parse(name+".hcl", text)
	if err != nil {
		return nil, err
	}
	l.inNamespace(o)
	l.from = "job " + name
	l.ofImage = true
	return l, nil
}
