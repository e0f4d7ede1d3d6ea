package validate

import (
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"
)

func (c checker) rules(rules []rbacv1.PolicyRule, namespaced bool) {
	c.each(len(rules), func(c checker, i int) {
		r := rules[i]
		c.at("verbs").require(len(r.Verbs) > 0, "")
		if len(r.NonResourceURLs) > 0 {
			c.at("nonResourceURLs").forbid(namespaced, "only a ClusterRole can have them")
			c.at("nonResourceURLs").forbid(len(r.APIGroups)+len(r.Resources)+len(r.ResourceNames) > 0, "they need a rule without resources")
			return
		}
		c.at("apiGroups").require(len(r.APIGroups) > 0, `write "" for the core group`)
		c.at("resources").require(len(r.Resources) > 0, "")
	})
}

func (c checker) clusterRole(o *rbacv1.ClusterRole) {
	c.at("rules").rules(o.Rules, false)
	if o.AggregationRule != nil {
		c, list := c.at("aggregationRule", "clusterRoleSelectors"), o.AggregationRule.ClusterRoleSelectors
		c.require(len(list) > 0, "")
		c.each(len(list), func(c checker, i int) { c.selector(&list[i]) })
	}
}

func (c checker) binding(role rbacv1.RoleRef, subjects []rbacv1.Subject, namespaced bool) {
	kinds := []string{"ClusterRole"}
	if namespaced {
		kinds = append(kinds, "Role")
	}
	oneOf(c.at("roleRef", "apiGroup"), role.APIGroup, rbacv1.GroupName)
	oneOf(c.at("roleRef", "kind"), role.Kind, kinds...)
	c.at("roleRef", "name").text(role.Name, content.IsPathSegmentName)
	c.at("subjects").each(len(subjects), func(c checker, i int) {
		s := subjects[i]
		oneOf(c.at("kind"), s.Kind, rbacv1.ServiceAccountKind, rbacv1.UserKind, rbacv1.GroupKind)
		if s.Kind != rbacv1.ServiceAccountKind {
			c.at("name").require(s.Name != "", "")
			oneOf(c.at("apiGroup"), s.APIGroup, rbacv1.GroupName)
			return
		}
		c.at("name").text(s.Name, validation.IsDNS1123Subdomain)
		c.at("apiGroup").want(s.APIGroup == "", s.APIGroup, "must be empty for a ServiceAccount")
		c.at("namespace").require(namespaced || s.Namespace != "", "")
	})
}
