package defaults

//lint:file-ignore SA1019 Clients still read and write serviceAccount.

import corev1 "k8s.io/api/core/v1"

const fileMode = 0o644

func (d direction) pod(s *corev1.PodSpec, restart corev1.RestartPolicy) {
	value(d, &s.RestartPolicy, restart)
	value(d, &s.DNSPolicy, corev1.DNSClusterFirst)
	value(d, &s.SchedulerName, corev1.DefaultSchedulerName)
	pointer(d, &s.TerminationGracePeriodSeconds, corev1.DefaultTerminationGracePeriodSeconds)
	nested(d, &s.SecurityContext, true, func(*corev1.PodSecurityContext) {})
	if d == fill { // the older name of the field is kept equal
		value(d, &s.ServiceAccountName, s.DeprecatedServiceAccount)
		s.DeprecatedServiceAccount = s.ServiceAccountName
	} else if s.ServiceAccountName != "" {
		s.DeprecatedServiceAccount = ""
	}
	for i := range s.InitContainers {
		d.container(&s.InitContainers[i])
	}
	for i := range s.Containers {
		d.container(&s.Containers[i])
	}
	for i := range s.Volumes {
		d.volume(&s.Volumes[i].VolumeSource)
	}
}

// singlePod adds the defaults that a Pod has, and a template has not.
func (d direction) singlePod(s *corev1.PodSpec) {
	d.pod(s, corev1.RestartPolicyAlways)
	value(d, &s.ServiceAccountName, "default")
	value(d, &s.DeprecatedServiceAccount, s.ServiceAccountName)
	pointer(d, &s.EnableServiceLinks, true)
	if s.PriorityClassName == "" {
		pointer(d, &s.Priority, 0)
		pointer(d, &s.PreemptionPolicy, corev1.PreemptLowerPriority)
	}
}

func (d direction) container(c *corev1.Container) {
	value(d, &c.ImagePullPolicy, corev1.PullIfNotPresent)
	value(d, &c.TerminationMessagePath, corev1.TerminationMessagePathDefault)
	value(d, &c.TerminationMessagePolicy, corev1.TerminationMessageReadFile)
	for i := range c.Ports {
		value(d, &c.Ports[i].Protocol, corev1.ProtocolTCP)
	}
	for _, e := range c.Env {
		if e.ValueFrom != nil {
			d.fieldRef(e.ValueFrom.FieldRef)
		}
	}
	d.probe(c.LivenessProbe)
	d.probe(c.ReadinessProbe)
	d.probe(c.StartupProbe)
	if l := c.Lifecycle; l != nil {
		for _, hook := range []*corev1.LifecycleHandler{l.PostStart, l.PreStop} {
			if hook != nil {
				d.httpGet(hook.HTTPGet)
			}
		}
	}
}

func (d direction) fieldRef(f *corev1.ObjectFieldSelector) {
	if f != nil {
		value(d, &f.APIVersion, "v1")
	}
}

func (d direction) probe(p *corev1.Probe) {
	if p == nil {
		return
	}
	value(d, &p.TimeoutSeconds, 1)
	value(d, &p.PeriodSeconds, 10)
	value(d, &p.SuccessThreshold, 1)
	value(d, &p.FailureThreshold, 3)
	d.httpGet(p.HTTPGet)
	if p.GRPC != nil {
		pointer(d, &p.GRPC.Service, "")
	}
}

func (d direction) httpGet(get *corev1.HTTPGetAction) {
	if get != nil {
		value(d, &get.Path, "/")
		value(d, &get.Scheme, corev1.URISchemeHTTP)
	}
}

func (d direction) projection(p corev1.VolumeProjection) {
	if p.ServiceAccountToken != nil {
		pointer(d, &p.ServiceAccountToken.ExpirationSeconds, 3600)
	}
	if p.DownwardAPI != nil {
		for _, item := range p.DownwardAPI.Items {
			d.fieldRef(item.FieldRef)
		}
	}
}

func (d direction) volume(v *corev1.VolumeSource) {
	switch {
	case d == fill && *v == corev1.VolumeSource{}:
		v.EmptyDir = &corev1.EmptyDirVolumeSource{}
	case v.ConfigMap != nil:
		pointer(d, &v.ConfigMap.DefaultMode, fileMode)
	case v.Secret != nil:
		pointer(d, &v.Secret.DefaultMode, fileMode)
	case v.Projected != nil:
		pointer(d, &v.Projected.DefaultMode, fileMode)
		for _, source := range v.Projected.Sources {
			d.projection(source)
		}
	case v.DownwardAPI != nil:
		pointer(d, &v.DownwardAPI.DefaultMode, fileMode)
		for _, item := range v.DownwardAPI.Items {
			d.fieldRef(item.FieldRef)
		}
	case v.HostPath != nil:
		pointer(d, &v.HostPath.Type, corev1.HostPathUnset)
	case v.Ephemeral != nil && v.Ephemeral.VolumeClaimTemplate != nil:
		pointer(d, &v.Ephemeral.VolumeClaimTemplate.Spec.VolumeMode, corev1.PersistentVolumeFilesystem)
	}
}
