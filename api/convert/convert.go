// Package convert holds what the converters of Kubernetes and Compose files share: their
// input, their result with its report, and a writer of job files.
//
// Contract and invariants:
//
//   - A converter writes job files. Running a manifest parses these, so what steppe convert
//     prints is what runs.
//   - Every field of the input is mapped, or has a note. The same input gives the same bytes.
//   - No job file and no note holds the value of a secret.
//
// Example:
//
//	result, err := kubernetes.Convert([]convert.Source{{Name: "app.yaml", Data: data}}, convert.Options{})
//	if err == nil && result.Count(convert.Refused) == 0 {
//		os.Stdout.Write(result.Jobs[0].HCL)
//	}
package convert

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// Source is an input file. Relative paths in it are resolved against the directory of Name.
type Source struct {
	Name string
	Data []byte
}

// Options holds the conversion settings that do not come from the files.
type Options struct {
	// Namespace is used for objects that name none; "" means the default namespace.
	Namespace string
	// Exposed, if set, looks up the ports in an image's EXPOSE instructions.
	Exposed func(image string) (ports []int, known bool)
	// Volumes, if set, looks up the paths in an image's VOLUME instructions.
	Volumes func(image string) (paths []string, known bool)
	// Plugins, if set, lists the cluster's plugins for CSI volumes.
	Plugins func() []*model.CSIPlugin
	// ExposedTCP, if set, is like Exposed for TCP alone.
	ExposedTCP func(image string) (ports []int, known bool)
	// Stored, if set, looks up the cluster's volumes of a name.
	Stored func(VolumeQuery) Stored
	// Network, if set, tells whether the cluster's network is on, which network policies require. If it is nil, the network counts as off.
	Network func() Network
	// Waits lets a workload wait for an object, key or port that is missing, instead of being refused.
	Waits bool
	// Defined, if set, tells whether the cluster has a CustomResourceDefinition for a kind. Setting it also makes the
	// conversion keep such definitions and their custom objects.
	Defined func(apiVersion, kind string) bool
	// InCluster says that a cluster stores the objects, and so binds labels, Services, ConfigMaps and service accounts to pods at run
	// time. Otherwise each job file stands by itself.
	InCluster bool
	// ClusterObjects, if set, returns the JSON of the cluster's Kubernetes objects of a kind: one of the classes, or APIService.
	ClusterObjects func(group, kind string) [][]byte
	// ServedClasses, if set, returns the classes of other controllers that Steppe serves in their place. If the caller may
	// not read them, known is false, and each Ingress stays as it is served.
	ServedClasses func() (classes []string, known bool)
	// Env (as os.Environ gives it), EnvFiles, Profiles and Project are for Compose.
	Env, EnvFiles, Profiles []string
	Project                 string
	// EnvDir is the directory in which Compose is run, if that is not the project's directory. Its .env takes
	// precedence over the project's.
	EnvDir string
	// Build, if set, builds the image of a Compose service.
	Build func(Build) (Built, error)
	// Template, if set, makes Coolify's templates valid Compose files, and fills in their values. Its last call counts.
	Template func(*Template) error
	// Standalone keeps a Compose file from reading other files.
	Standalone bool
	// Stack, if set, says whether Compose files are a stack for Swarm. Otherwise their fields decide.
	Stack *bool
	// SharesNamespace is set if the services are the processes of source code, which the other jobs of their namespace reach.
	SharesNamespace bool
	// Copied is set if the files come from an upload or a commit, so that their modes and owners are not the user's.
	Copied bool
	// Open, if set, returns the value of a sealed text in the files of a Compose project or a Kubernetes object.
	Open func(key kinds.Key, sealed string) (string, error)
}

// CPULimit returns the cpu_limit for so many thousandths of a core, within the bounds of a job.
func CPULimit(millicores int64) float64 {
	return min(max(float64(millicores)/1000, model.MinCPULimit), model.MaxCPULimit)
}

// usualPorts lists the ports that well-known images expose.
var usualPorts = map[string][]int{
	"nginx": {80}, "httpd": {80}, "wordpress": {80}, "nextcloud": {80}, "redis": {6379}, "valkey": {6379}, "postgres": {5432}, "mysql": {3306},
	"mariadb": {3306}, "mongo": {27017}, "memcached": {11211}, "rabbitmq": {5672}, "nats": {4222}, "elasticsearch": {9200, 9300},
}

// Ports returns the ports that an image exposes. If the image cannot be inspected, they are guessed from its name.
func (o Options) Ports(image string) (ports []int, guessed bool) {
	if o.Exposed != nil {
		if ports, known := o.Exposed(image); known {
			return ports, false
		}
	}
	name, _, _ := strings.Cut(image, "@")
	name, _, _ = strings.Cut(path.Base(name), ":")
	return usualPorts[name], true
}

// PortNumbers returns the numbers of an image's exposed ports, such as "80/tcp", in order and each once.
func PortNumbers(exposed []string) (ports []int) {
	for _, text := range exposed {
		number, _, _ := strings.Cut(text, "/")
		if port, err := strconv.Atoi(number); err == nil {
			ports = append(ports, port)
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// TCPPorts is PortNumbers for the ports that can serve HTTP.
func TCPPorts(exposed []string) []int {
	return PortNumbers(seq.Select(exposed, func(port string) bool { return !strings.Contains(strings.TrimSuffix(port, "/tcp"), "/") }))
}

// Result is the output of a conversion. It lists no volumes, because the jobs create theirs on first use.
type Result struct {
	Namespaces []string
	Variables  []*model.Variable
	Jobs       []*Job
	Policies   []*Policy
	Notes      []Note
	// Dormant are the existing jobs of services whose profile is off. They are not pruned.
	Dormant []*model.Job
	// NamespaceLabels has the labels of namespaces by their names, for policies to select them by.
	NamespaceLabels map[string]map[string]string
	// NodePortAdvice explains, for each node port that the files do not declare explicitly, where it comes from
	// and how to change it. It is shown if the servers refuse the port.
	NodePortAdvice map[int]string
	// Sources are the project or the objects as their files have them, with the paths by which those were read.
	Sources []kinds.Source
}

// AdviseOnNodePort adds to NodePortAdvice.
func (r *Result) AdviseOnNodePort(port int, advice string) {
	seq.Put(&r.NodePortAdvice, port, advice)
}

// Job is a job file, and where it comes from.
type Job struct {
	Namespace, ID string
	From          Place
	HCL           []byte
	// FollowsTags is set if each apply has to run what the tags of its images mean then.
	FollowsTags bool
}

// Place is a line of a file, in an object such as "Deployment web".
type Place struct {
	File   string
	Line   int
	Object string
}

// String is "file:line: object".
func (p Place) String() string {
	return strings.TrimSuffix(fmt.Sprintf("%s:%d: %s", p.File, p.Line, p.Object), ": ")
}

// Verdict says what became of an object or a field.
type Verdict string

// The verdicts.
const (
	Mapped  Verdict = "mapped"
	Differs Verdict = "differs"
	// Dropped means that the field is ignored, with no effect on the workload's behaviour.
	Dropped Verdict = "not mapped"
	// Refused means that the field cannot be mapped, and that the workload would behave differently without it.
	// The result omits it.
	Refused Verdict = "refused"
)

// Note is a line of the report. Text names the field, the difference, and what to do.
type Note struct {
	Place
	Verdict Verdict
	Text    string
}

// Note adds a line to the report.
func (r *Result) Note(at Place, v Verdict, format string, args ...any) {
	r.Notes = append(r.Notes, Note{at, v, fmt.Sprintf(format, args...)})
}

// Count counts the notes of a verdict.
func (r *Result) Count(v Verdict) int {
	return seq.Count(slices.Values(r.Notes), func(note Note) bool { return note.Verdict == v })
}
