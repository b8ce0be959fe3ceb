// SPDX-License-Identifier: Apache-2.0

package testbrowser

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"testing"
)

// insideVariable marks a program that Main has started in a new network.
const insideVariable = "EVENSONG_BROWSER_INSIDE"

var errMain = errors.New("TestMain must call testbrowser.Main")

// refusal is the reason why the browser must not start. Chromium looks up its makers' hosts with any flags. So it runs
// only in a network that has only the loopback interface.
var refusal = errMain

// Main runs the tests of a package. If they have a browser, it runs them in a separate network namespace. There, the
// browser reaches only the servers and daemons that the tests start. TestMain calls Main.
func Main(m *testing.M) int {
	if os.Getenv(Variable) == "" {
		return m.Run()
	}
	if os.Getenv(insideVariable) == "" {
		status, err := runInside()
		if err == nil {
			return status
		}
		refusal = fmt.Errorf("it needs a network namespace: %w", err)
		return m.Run()
	}
	os.Unsetenv(insideVariable)
	_ = flag.Set("test.parallel", "4") // tests of pages mostly wait; "go test -parallel" takes precedence
	if refusal = onlyLoopback(); refusal == nil {
		refusal = startLoopback()
	}
	return m.Run()
}

// onlyLoopback is an error if another interface is up. Some kernels put tunnels into each new network, which are down.
func onlyLoopback() error {
	list, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, i := range list {
		if i.Flags&net.FlagLoopback == 0 && i.Flags&net.FlagUp != 0 {
			return fmt.Errorf("the interface %s is up", i.Name)
		}
	}
	return nil
}
