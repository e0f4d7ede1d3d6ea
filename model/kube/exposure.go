package kube

import (
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Apply calls this file too, so its results may change only with a feature level.

const (
	// PublicAnnotation, as "true" or "false", overrules what Steppe concludes about whether to open a Service or an Ingress.
	PublicAnnotation = "steppe.io/public"
	// RangesAnnotation is the older form of loadBalancerSourceRanges.
	RangesAnnotation = "service.beta.kubernetes.io/load-balancer-source-ranges"
	// DefaultIngressClass is the annotation of the class of every Ingress that names none.
	DefaultIngressClass = "ingressclass.kubernetes.io/is-default-class"
	// MemoForeign says why Steppe does not serve an Ingress.
	MemoForeign = "foreign"
	// MemoInPlace names the class of an Ingress that Steppe serves only because the ingress's settings list that class.
	MemoInPlace = "in_place"
	// MemoDefined marks a Gateway or HTTPRoute that was written under Gateway API's own definition, and is not part of a job.
	MemoDefined = "defined"
	// TagLocal keeps the connections to a node port on their node while that has a ready instance, which then sees the client's address.
	TagLocal = "steppe-local"
	// MaxSourceRanges limits the ranges of one Service, each of which is a rule on every node.
	MaxSourceRanges = 64
)

// Exposure says whom the node ports of a Service are for.
type Exposure struct {
	// Private names the setting because of which the nodes open no port, or is empty.
	Private string
	// Ranges, unless nil, are the only clients, as written.
	Ranges []string
	// Local stands for externalTrafficPolicy: Local. Only Object.Exposure sets it.
	Local bool
}

// IsOwnClass reports whether a class or the name of a controller means Steppe.
func IsOwnClass(name string) bool { return name == "steppe" || strings.HasPrefix(name, "steppe.io/") }

// ExposureOf judges the type, annotations, loadBalancerClass and loadBalancerSourceRanges of a Service. served are the classes
// that Steppe serves in the place of their controllers.
func ExposureOf(kind string, annotations map[string]string, class string, ranges []string, served ...string) (e Exposure) {
	if kind != "LoadBalancer" && kind != "NodePort" {
		return e
	}
	if text := strings.TrimSpace(annotations[RangesAnnotation]); len(ranges) == 0 && text != "" {
		ranges = strings.Split(text, ",")
	}
	if len(ranges) > 0 {
		e.Ranges = seq.Map(ranges, strings.TrimSpace)
	}
	switch public := scalar(annotations[PublicAnnotation]); {
	case public.yes():
	case public != "":
		e.Private = PublicAnnotation
	case kind != "LoadBalancer":
	case class != "" && !IsOwnClass(class) && !slices.Contains(served, class):
		e.Private = "loadBalancerClass"
	default:
		e.Private = internalAnnotation(annotations)
	}
	return e
}

// internalAnnotation returns the annotation that asks a cloud for a balancer in a private network or for some clients only, or "".
func internalAnnotation(annotations map[string]string) string {
	for _, key := range seq.SortedKeys(annotations) {
		name, value := strings.ToLower(key), strings.ToLower(annotations[key])
		has := func(words ...string) bool {
			return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(name, word) })
		}
		words := strings.FieldsFunc(value, func(r rune) bool { return !unicode.IsLetter(r) })
		private := func(word string) bool {
			return slices.Contains([]string{"internal", "intranet", "private", "inner"}, word)
		}
		switch {
		case value == "false", value == "":
		case !has("load-balancer", "loadbalancer", "service.beta.kubernetes.io/", "/elb.", "metallb", "lbipam", "-lb", "internallb"):
		case has("internal", "disable-public"), strings.HasSuffix(name, "-private"),
			has("allow-rules", "allowed-", "firewall", "-acl", "whitelist"), // Steppe would not enforce the list
			has("type", "scheme", "pool", "autocreate", "network", "mode") && slices.ContainsFunc(words, private):
			return key
		case strings.HasSuffix(name, "/aws-load-balancer-type") && (value == "external" || value == "nlb-ip"): // internal unless the scheme says otherwise
			const aws = "service.beta.kubernetes.io/aws-load-balancer-"
			if annotations[aws+"scheme"] != "internet-facing" && annotations[aws+"internal"] != "false" {
				return key
			}
		}
	}
	return ""
}

// Exposure reads the manifest of a Service. See ExposureOf.
func (o *Object) Exposure(served ...string) Exposure {
	var m struct {
		Metadata objectMeta
		Spec     struct {
			Type, LoadBalancerClass, ExternalTrafficPolicy string
			LoadBalancerSourceRanges                       []string
		}
	}
	decode(o.Manifest, &m)
	e := ExposureOf(m.Spec.Type, m.Metadata.Annotations, m.Spec.LoadBalancerClass, m.Spec.LoadBalancerSourceRanges, served...)
	e.Local = m.Spec.ExternalTrafficPolicy == "Local"
	return e
}

// Tags returns the tags that make nodes enforce the exposure. A range that cannot be read admits nobody.
func (e Exposure) Tags() (tags []string) {
	for _, text := range e.Ranges[:min(len(e.Ranges), MaxSourceRanges)] {
		block, _ := netip.ParsePrefix(text)
		tags = append(tags, model.SourceTag(block))
	}
	if e.Local {
		tags = append(tags, TagLocal)
	}
	return tags
}
