// Package registry is a client of container registries, as far as pulling needs one.
//
// Contract: a Client speaks to one repository of one registry, by the distribution
// API of Docker and the OCI. Manifest and Blob ask again, with pauses, when a
// connection breaks or the registry is busy; a blob goes on where it broke off. A
// registry that sends nothing for a while is given up.
//
// Invariants:
//   - Credentials go to their registry and to the token service that it names,
//     over TLS unless the registry itself is plain; never along a redirect.
//   - No error has a secret in it.
//   - What a blob or manifest contains is not checked here: whoever reads it knows
//     the digest.
//
// Challenges and tokens are handled by go-containerregistry's transport and authn. Its
// package remote is not used, because it starts a blob again that broke off.
//
// Example:
//
//	c := registry.New(registry.Options{Host: "ghcr.io", Repository: "x/y"})
//	m, err := c.Manifest(ctx, "latest")
//	blob, err := c.Blob(ctx, digest, size)
package registry
