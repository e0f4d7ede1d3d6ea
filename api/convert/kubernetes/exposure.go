package kubernetes

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/model/kube"
)

// This file decides which Services and Ingresses are not for Steppe to open.

const openAnyway = `give it the annotation ` + kube.PublicAnnotation + `: "true"`

// checkExposure reads whom a Service's node ports are for. found are the workloads that it selects.
func (d *document) checkExposure(s *service, found []*workload) {
	s.exposure = kube.ExposureOf(s.Type, d.Metadata.Annotations, s.LoadBalancerClass, s.LoadBalancerSourceRanges)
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
		d.note(line, refused, "a job file has no source ranges, so the port would be open to all: apply the manifests to an upgraded cluster, "+
			"and restart a workload that is older than that")
	}
}

// leaveIngress reports whether an Ingress is for another controller, or was told to stay closed. An Ingress that was applied earlier
// keeps its verdict, so that no write of another object opens or closes it.
func (d *document) leaveIngress(spec ingressSpec) bool {
	if !d.earlier {
		switch class, public := d.ingressClass(), d.Metadata.Annotations[kube.PublicAnnotation]; {
		case public == "true", kube.IsOwnClass(class) && public == "":
			d.foreign = ""
		case public != "":
			d.foreign = "it has the annotation " + kube.PublicAnnotation
		default:
			if name, controller := d.all.controllerOf(class); controller != "" && !kube.IsOwnClass(controller) {
				d.foreign = "its class " + name + " belongs to the controller " + controller
			}
		}
	}
	if d.foreign != "" {
		d.note(spec.line("ingressClassName"), differs, "Steppe's ingress does not serve it, because %s. To have it served to everybody, %s",
			d.foreign, openAnyway)
	}
	return d.foreign != ""
}

func (d *document) ingressClass() string {
	return cmp.Or(child(d.node, "spec", "ingressClassName").Value, d.Metadata.Annotations[classAnnotation])
}

// stayForeign keeps an Ingress closed whose IngressClass has gone, as it does while its controller is reinstalled.
func (d *document) stayForeign(last *document) {
	if last.foreign != "" && last.Metadata.Annotations[kube.PublicAnnotation] == "" && d.ingressClass() == last.ingressClass() {
		d.foreign = last.foreign
	}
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
