package apply

import (
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// autoDomain is the value of -domain that asks for a name below the cluster's domain.
const autoDomain = "auto"

// hosts returns the host names given with -domain, or none for autoDomain.
func (c *Container) hosts() ([]string, error) {
	hosts := seq.Map(strings.Fields(strings.ReplaceAll(strings.Join(c.Domains, ","), ",", " ")), model.CanonicalHost)
	if slices.Equal(hosts, []string{autoDomain}) {
		return nil, nil
	}
	if len(hosts) == 0 || slices.Contains(hosts, autoDomain) {
		return nil, model.Errorf(model.CodeInvalid, "-domain takes either host names, such as shop.example.com, or %s", autoDomain)
	}
	for _, host := range hosts {
		if err := model.CheckHost(host); err != nil {
			return nil, model.Errorf(model.CodeInvalid, "-domain: %v", err)
		}
	}
	return hosts, nil
}

// ChooseDomainPort validates -domain and, unless -domain-port is given, chooses the container port to route to. exposed returns
// the ports that an image declares.
func (c *Container) ChooseDomainPort(exposed func(image string) (ports []int, known bool)) error {
	if len(c.Domains) == 0 {
		if c.DomainPort != 0 {
			return model.Errorf(model.CodeInvalid, "-domain-port has no effect without -domain")
		}
		return nil
	}
	if c.Once || c.Network == model.NetworkNone {
		return model.Errorf(model.CodeInvalid, "-domain needs a container that keeps running and has a network: leave out -once and -network none")
	}
	if _, err := c.hosts(); err != nil || c.DomainPort != 0 {
		return err
	}
	tcp := &Container{Ports: seq.Select(c.Ports, func(text string) bool { return !strings.HasSuffix(strings.ToLower(text), "/udp") })}
	published, err := tcp.readPorts()
	if err != nil {
		return err
	}
	candidates := slices.Compact(seq.Map(published, func(p port) int { return p.inside }))
	known := true
	if len(candidates) == 0 {
		candidates, known = exposed(c.Image)
	}
	switch {
	case len(candidates) == 1:
		c.DomainPort = candidates[0]
	case !known || slices.Contains(candidates, routing.DefaultHTTPPort):
		c.DomainPort = routing.DefaultHTTPPort
	case len(candidates) == 0:
		return model.Errorf(model.CodeInvalid, "the image declares no port: say where it serves HTTP, as in -domain-port 8080")
	default:
		return model.Errorf(model.CodeInvalid, "the container has the ports %s: say which serves HTTP, as in -domain-port %d",
			strings.Join(seq.Map(candidates, strconv.Itoa), ", "), candidates[0])
	}
	return nil
}

// service writes the job's service block, with a route for -domain. The service uses a numeric port, which is reachable only
// from the cluster's nodes.
func (c *Container) service(task *hclwrite.Body, name string) error {
	if len(c.Domains) == 0 {
		return nil
	}
	hosts, err := c.hosts()
	if err != nil {
		return err
	}
	task.AppendNewline()
	service := task.AppendNewBlock("service", nil).Body()
	service.SetAttributeValue("name", cty.StringVal(name))
	service.SetAttributeValue("port", cty.StringVal(strconv.Itoa(c.DomainPort)))
	route := service.AppendNewBlock("route", nil).Body()
	if len(hosts) == 1 {
		route.SetAttributeValue("host", cty.StringVal(hosts[0]))
	} else if len(hosts) > 1 {
		route.SetAttributeValue("host", texts(hosts))
	}
	return nil
}

// maxNamedPorts bounds the service blocks of a container with a range of ports.
const maxNamedPorts = 16

var serviceName = lazy.Regexp(`^[a-zA-Z0-9]([\w.-]{0,61}[a-zA-Z0-9])?$`)

// namedPorts writes the service blocks by which other containers reach the ports that no route leads to.
func (c *Container) namedPorts(task *hclwrite.Body, name string, ports []port) {
	if c.Once || c.nameTaken || c.networkMode() != "" && c.Network != "bridge" || !serviceName().MatchString(name) {
		return
	}
	add := func() *hclwrite.Body {
		task.AppendNewline()
		b := task.AppendNewBlock("service", nil).Body()
		b.SetAttributeValue("name", cty.StringVal(strings.ToLower(name))) // DNS knows no case
		b.SetAttributeValue("tags", texts([]string{"all-ports"}))
		return b
	}
	if len(ports)+len(c.Domains) == 0 && c.exposes {
		add()
	}
	named := map[int]bool{c.DomainPort: true}
	for _, p := range ports {
		if !named[p.inside] && len(named) <= maxNamedPorts {
			named[p.inside] = true
			add().SetAttributeValue("port", cty.StringVal(p.label))
		}
	}
}
