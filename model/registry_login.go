package model

import (
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// DockerHub is the registry of the images that name none.
const DockerHub = "docker.io"

var registryAddress = lazy.Regexp(`^(?:https?://)?((?:[a-z0-9][a-z0-9.-]*|\[[0-9a-f:.]+\])(?::[0-9]{1,5})?)(?:/v[12])?/?$`)

// RegistryHost reads a registry as docker login takes it.
func RegistryHost(text string) (string, error) {
	m := registryAddress().FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	switch {
	case m == nil || !strings.ContainsAny(m[1], ".:") && m[1] != "localhost":
		return "", Errorf(CodeInvalid, "give the registry's host, which is the part of an image's name before the first slash, "+
			"such as registry.example.com:5000")
	case m[1] == "index."+DockerHub:
		return DockerHub, nil
	}
	return m[1], nil
}

// RegistryLogin returns the variable that stores a login.
func RegistryLogin(host, user, password string) *Variable {
	items := map[string]string{"registry": host, "username": user, "password": password}
	return &Variable{Namespace: DefaultNamespace, Path: RegistryLoginPath(host), Items: items}
}
