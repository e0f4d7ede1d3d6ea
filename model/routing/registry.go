package routing

import (
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

// RegistryID is the JobID and the Service of the route to the cluster's registry, which is listed in the default namespace. No job
// or service has a space in its name.
const RegistryID = "cluster registry"

// registryTimeout leaves time to copy a large image to a second node before its push is acknowledged.
const registryTimeout = 30 * time.Minute

// RegistryHost returns the host name of the registry, or "".
func (s *Settings) RegistryHost() string {
	if s.Registry == nil {
		return ""
	}
	return *s.Registry
}

// RegistryEntries returns the registry's route, if it has a host name. Its passwords are tokens, so it is never served over HTTP.
func (s *Settings) RegistryEntries() []*Entry {
	if s.RegistryHost() == "" {
		return nil
	}
	return []*Entry{{Service: RegistryID, Host: s.RegistryHost(), Route: &model.Route{HTTPS: model.HTTPSRequired, Timeout: registryTimeout}}}
}

// IsRegistry reports whether the entry leads to the registry API of the node's own agent, instead of a service.
func (e *Entry) IsRegistry() bool { return e.JobID == RegistryID }

func (s *Settings) checkRegistry() error {
	host := s.RegistryHost()
	if host == "" {
		return nil
	}
	if IsWildcard(host) || !strings.Contains(host, ".") { // Docker takes a name without a dot for a user of Docker Hub
		return fmt.Errorf("registry: %.80q is not a host name such as registry.example.com", host)
	}
	if err := model.CheckHost(host); err != nil {
		return fmt.Errorf("registry: %w", err)
	}
	return nil
}
