//go:build !linux

package ipnet

import "net/netip"

// Floating returns nothing, because only agents hold floating addresses.
func Floating() []netip.Addr { return nil }

// Temporary returns nothing, because only agents advertise addresses.
func Temporary() []netip.Addr { return nil }

// Links returns nothing, because only agents look for their addresses.
func Links() ([]Link, error) { return nil, nil }
