// SPDX-License-Identifier: Apache-2.0

package etcdapi_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/netip"
	"strings"

	"evensong/daemon"
	_ "evensong/etcdapi"
)

// A daemon in your process serves etcd's clients if the program imports this package.
func Example_embedded() {
	d, err := daemon.Start(context.Background(), daemon.Config{
		Name: "a", Voters: []string{"a"}, Bind: netip.MustParseAddrPort("127.0.0.1:0"), EtcdListen: "127.0.0.1:0",
		DataInMemory: true, // a service sets StateDir
	})
	if err != nil {
		log.Fatal(err)
	}
	defer d.Close()

	// Key and value are in base64. Give d.EtcdURL() to any client of etcd.
	answer, err := http.Post(d.EtcdURL()+"/v3/kv/put", "application/json", strings.NewReader(`{"key":"aw==","value":"dg=="}`))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer answer.Body.Close()
	fmt.Println(answer.Status)
	// Output: 200 OK
}
