package network

import (
	"errors"
	"fmt"
	"math"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/netns"
)

const (
	// bucketHandle tells Steppe's token buckets from those that a CNI plugin has made.
	bucketHandle = 0x5354 << 16
	// The least sizes of a bucket and of its queue, which must take TCP's first window of ten packets.
	bucketPackets, queuePackets = 2, 10
	ethernetHeader              = 14
)

// Limit holds what the network namespace at path sends, and what it receives, to some Mbit a second each. 0 lifts the limit. A link can
// only slow what it sends, so both ends of the namespace's veth pairs get a token bucket.
func Limit(path string, mbits int) error {
	var inner []netlink.Link
	err := netns.Within(path, func() error {
		links, err := netlink.LinkList()
		for _, l := range links {
			if l.Type() == "veth" {
				inner = append(inner, l)
				err = errors.Join(err, setBucket(l.Attrs(), mbits))
			}
		}
		return err
	})
	if err == nil && len(inner) == 0 {
		return errors.New("its network has no veth link")
	}
	for _, l := range inner {
		outer, missing := netlink.LinkByIndex(l.Attrs().ParentIndex)
		if missing != nil || outer.Type() != "veth" || outer.Attrs().ParentIndex != l.Attrs().Index {
			return fmt.Errorf("the other end of its link %s is not in the node's network", l.Attrs().Name)
		}
		err = errors.Join(err, setBucket(outer.Attrs(), mbits))
	}
	return err
}

// setBucket makes a token bucket the queue of a link in the calling thread's network namespace, or removes it for 0.
func setBucket(link *netlink.LinkAttrs, mbits int) error {
	header := &nl.TcMsg{Ifindex: int32(link.Index), Handle: bucketHandle, Parent: netlink.HANDLE_ROOT}
	if mbits == 0 {
		request := nl.NewNetlinkRequest(unix.RTM_DELQDISC, unix.NLM_F_ACK)
		request.AddData(header)
		_, _ = request.Execute(unix.NETLINK_ROUTE, 0) // it fails if the link has no such bucket
		return nil
	}
	// The bucket holds 20 ms of traffic and the queue 100 ms, but at least a few packets. The kernel cuts up the larger ones
	// that TCP hands to a veth, if they exceed the bucket.
	rate, packet := uint64(mbits)*1e6/8, uint64(link.MTU+ethernetHeader)
	amount := func(bytes, least uint64) uint32 { return uint32(min(max(bytes, least), math.MaxUint32)) }
	bucket := nl.TcTbfQopt{Rate: nl.TcRateSpec{Rate: amount(rate, 0), Linklayer: nl.LINKLAYER_ETHERNET}, Limit: amount(rate/10, queuePackets*packet)}
	options := nl.NewRtAttr(nl.TCA_OPTIONS, nil)
	options.AddRtAttr(nl.TCA_TBF_PARMS, bucket.Serialize())
	options.AddRtAttr(nl.TCA_TBF_RATE64, nl.Uint64Attr(rate))
	options.AddRtAttr(nl.TCA_TBF_BURST, nl.Uint32Attr(amount(rate/50, bucketPackets*packet)))
	request := nl.NewNetlinkRequest(unix.RTM_NEWQDISC, unix.NLM_F_CREATE|unix.NLM_F_REPLACE|unix.NLM_F_ACK)
	request.AddData(header)
	request.AddData(nl.NewRtAttr(nl.TCA_KIND, nl.ZeroTerminated("tbf")))
	request.AddData(options)
	if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("the kernel needs the module sch_tbf: %w", err)
	}
	return nil
}
