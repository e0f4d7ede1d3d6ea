package config

import "net/netip"

// Ingress configures where the node's ingress proxy listens for traffic to the cluster's services.
type Ingress struct {
	Enabled bool `hcl:"enabled,optional"`
	// Address is the address to listen on. Default: all (dev: loopback).
	Address string `hcl:"address,optional"`
	// A port of 0 is not opened.
	HTTPPort  int `hcl:"http_port,optional"`
	HTTPSPort int `hcl:"https_port,optional"`
}

func (k *checker) ingress(in *Ingress) {
	if _, err := netip.ParseAddr(in.Address); in.Address != "" && err != nil {
		k.bad("client.ingress.address", "%q is not an IP address; the ports have settings of their own", in.Address)
	}
	for name, port := range map[string]int{"http_port": in.HTTPPort, "https_port": in.HTTPSPort} {
		if port < 0 || port > 65535 {
			k.bad("client.ingress."+name, "%d is not a port from 1 to 65535, or 0 for none", port)
		}
	}
	if in.HTTPPort != 0 && in.HTTPPort == in.HTTPSPort {
		k.bad("client.ingress.https_port", "%d is also the http_port: give each its own", in.HTTPSPort)
	}
}
