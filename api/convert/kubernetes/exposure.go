package kubernetes

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/model/kube"
)

// This file decides which Services and Ingresses are not for Steppe to open.

const openAnyway = `give it the annotation ` + kube.PublicAnnotation + `: "true"`

// checkExposure reads whom a Service's node ports are for. found are the workloads that it selects.
func (d *document) checkExposure(s *service, found []*workload) {
	s.exposure = kube.ExposureOf(s.Type, d.Metadata.Annotations, s.LoadBalancerClass, s.LoadBalancerSourceRanges, d.all.servedClasses(s.LoadBalancerClass)...)
	if why := s.exposure.Private; why != "" {
		line := d.annotationLine(why)
		if s.LoadBalancerClass != "" {
			line = s.line("loadBalancerClass")
		}
		d.note(line, differs, "%s: the Service is private or another controller's, so the nodes open no port, "+
			"and it is reachable only inside the cluster. To open it on every node, %s", why, openAnyway)
		return
	}
	line := d.annotationLine(kube.RangesAnnotation)
	if len(s.LoadBalancerSourceRanges) > 0 {
		line = s.line("loadBalancerSourceRanges")
	}
	for _, text := range s.exposure.Ranges {
		if _, err := netip.ParsePrefix(text); err != nil {
			d.giveUp(line, "the source range %.60q must be written like 192.0.2.0/24", text)
		}
	}
	switch {
	case s.exposure.Ranges == nil:
	case len(s.exposure.Ranges) > kube.MaxSourceRanges:
		d.note(line, refused, "it has more than %d source ranges: join some", kube.MaxSourceRanges)
	case !d.late() || slices.ContainsFunc(found, func(w *workload) bool { return !w.late() }):
		d.note(line, refused, "a job file has no source ranges, so the port would be open to all: use steppe apply, "+
			"with the files of the workloads too")
	}
}

// leaveIngress reports whether an Ingress is for another controller, or was told to stay closed. An Ingress that was applied earlier
// keeps its verdict, so that no write of another object opens or closes it.
func (d *document) leaveIngress(spec ingressSpec) bool {
	if !d.earlier {
		class, public := d.ingressClass(), d.Metadata.Annotations[kube.PublicAnnotation]
		name, controller := "", ""
		if public == "" && !kube.IsOwnClass(class) {
			name, controller = d.all.controllerOf(class)
		}
		switch name = cmp.Or(name, class); {
		case public == "true", kube.IsOwnClass(class) && public == "":
			d.foreign = ""
		case public != "":
			d.foreign = "it has the annotation " + kube.PublicAnnotation
		case d.inPlace != "":
		case slices.Contains(d.all.servedClasses(name), name):
			d.foreign, d.inPlace = "", name
		case controller == "" && d.all.editing && class != "" && !hasWord(publicClasses, class): // its controller may come later
			d.foreign = "its class " + class + " may be that of a private controller"
		case controller == "", kube.IsOwnClass(controller):
		case d.stillServed:
			d.note(spec.line("ingressClassName"), differs, "Steppe's ingress serves it to everybody, past the controller %s, until its spec or "+
				"annotations change. To decide now, set the annotation %s to true or false%s", controller, kube.PublicAnnotation, d.orServeClass())
		default:
			d.foreign = "its class " + name + " belongs to the controller " + controller
		}
	}
	if d.foreign != "" {
		d.note(spec.line("ingressClassName"), differs, "Steppe's ingress does not serve it, because %s. To have it served to everybody, %s%s",
			d.foreign, openAnyway, d.orServeClass())
	}
	return d.foreign != ""
}

func (d *document) orServeClass() string {
	if d.ingressClass() == "" || d.Metadata.Annotations[kube.PublicAnnotation] != "" {
		return ""
	}
	return ", or add its class to steppe ingress set -classes"
}

// servedClasses returns the classes that Steppe serves in the place of their controllers. It spares the cluster the question for an
// object that has no class.
func (c *converter) servedClasses(class string) []string {
	if class == "" || c.options.ServedClasses == nil {
		return nil
	}
	classes, _ := c.options.ServedClasses()
	return classes
}

func (c *converter) knowsClasses() (known bool) {
	if c.options.ServedClasses != nil {
		_, known = c.options.ServedClasses()
	}
	return known
}

func (d *document) ingressClass() string {
	return cmp.Or(child(d.node, "spec", "ingressClassName").Value, d.Metadata.Annotations[classAnnotation])
}

// stayForeign keeps an Ingress closed whose IngressClass has gone, as it does while its controller is reinstalled. It also closes
// one whose class may be private, unless leaveIngress finds that the cluster still serves that class.
func (d *document) stayForeign(last *document) {
	switch {
	case last.Metadata.Annotations[kube.PublicAnnotation] != "" || d.ingressClass() != last.ingressClass():
	case last.inPlace != "" && !d.all.knowsClasses():
		d.inPlace = last.inPlace
	case last.inPlace != "" && !hasWord(publicClasses, last.inPlace):
		d.foreign = "the cluster no longer serves its class " + last.inPlace
	default:
		d.foreign = last.foreign
		public := d.ingressClass() == "" || hasWord(publicClasses, d.ingressClass())
		d.stillServed = d.Kind == "Ingress" && last.foreign+last.inPlace == "" && public && reflect.DeepEqual(d.routeGist(), last.routeGist())
	}
}

// routeGist returns what decides about the routes of an Ingress, for comparisons.
func (d *document) routeGist() []any {
	annotations := merged(d.Metadata.Annotations)
	delete(annotations, lastApplied)
	return []any{gist(plainData(child(d.node, "spec"))), fmt.Sprint(annotations)}
}

// controllerOf finds an IngressClass in the files or the cluster. The name "" means the default one.
func (c *converter) controllerOf(class string) (name, controller string) {
	for _, n := range slices.Concat(c.ingressClasses, c.clusterObjects(kube.Networking, "IngressClass")) {
		name = child(n, "metadata", "name").Value
		if name == class || class == "" && child(n, "metadata", "annotations", kube.DefaultIngressClass).Value == "true" {
			return name, child(n, "spec", "controller").Value
		}
	}
	return "", ""
}
