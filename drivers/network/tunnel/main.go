package tunnel

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"
)

const (
	// mainArg is the first argument of the tunnel's process. The second is its UDP port.
	mainArg = "__tunnel"
	// The process inherits the TUN device, and a pipe on which to report a startup error.
	tunFD    = 3
	reportFD = 4
	// tunnelUser is the user and group ID that the process switches to once it listens. Neither distributions nor systemd assign this ID.
	tunnelUser = 60998
)

// Main runs wireguard-go if this process was started as the tunnel helper, and returns when the link is gone.
func Main(args []string) (handled bool) {
	if len(args) != 3 || args[1] != mainArg {
		return false
	}
	report := os.NewFile(reportFD, "report")
	wireguard, control, err := start(args[2])
	if err != nil {
		fmt.Fprint(report, err)
		return true
	}
	report.Close()
	go func() {
		for {
			c, err := control.Accept()
			if err != nil {
				wireguard.Close()
				return
			}
			go wireguard.IpcHandle(c)
		}
	}()
	<-wireguard.Wait()
	return true
}

// start opens the UDP port and the control socket, and then gives up root.
func start(portText string) (*device.Device, net.Listener, error) {
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, nil, err
	}
	link, name, err := tun.CreateUnmonitoredTUNFromFD(tunFD)
	if err != nil {
		return nil, nil, fmt.Errorf("the tunnel's link: %w", err)
	}
	// Silence wireguard-go's log, which would report every lost packet. Probes diagnose failures instead.
	wireguard := device.NewDevice(link, conn.NewDefaultBind(), device.NewLogger(device.LogLevelSilent, ""))
	if err := wireguard.IpcSet("listen_port=" + portText); err != nil {
		return nil, nil, err
	}
	err = wireguard.Up()
	// Retry briefly, because a process that has just ended may still hold the port.
	for end := time.Now().Add(200 * time.Millisecond); errors.Is(err, unix.EADDRINUSE) && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
		err = errors.Join(wireguard.IpcSet("listen_port="+portText), wireguard.Up())
	}
	if errors.Is(err, unix.EADDRINUSE) {
		return nil, nil, portInUse(port)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("UDP port %d: %w", port, err)
	}
	file, err := ipc.UAPIOpen(name)
	if err != nil {
		return nil, nil, fmt.Errorf("the tunnel's control socket in %s: %w", socketDir, err)
	}
	defer file.Close()
	control, err := net.FileListener(file)
	if err != nil {
		return nil, nil, err
	}
	return wireguard, control, dropRoot()
}

func dropRoot() error {
	err := syscall.Setgid(tunnelUser)
	if errors.Is(err, unix.EINVAL) {
		return nil // this ID is not mapped in the user namespace, so stay root
	}
	if err := errors.Join(err, syscall.Setgroups(nil), syscall.Setuid(tunnelUser)); err != nil {
		return fmt.Errorf("the tunnel's process cannot give up root: %w", err)
	}
	return nil
}
