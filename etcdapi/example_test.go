// SPDX-License-Identifier: Apache-2.0

package etcdapi_test

import (
	"context"
	"fmt"
	"log"
	"net/netip"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"evensong/daemon"
	_ "evensong/etcdapi"
)

// A daemon inside the program serves etcd's API. Any client of etcd can connect; this one is the generated code.
func Example() {
	ctx := context.Background()
	d, err := daemon.Start(ctx, daemon.Config{
		Name: "a", Voters: []string{"a"}, Bind: netip.MustParseAddrPort("127.0.0.1:0"), EtcdListen: "127.0.0.1:0",
		DataInMemory: true, // a service sets StateDir
	})
	if err != nil {
		log.Fatal(err)
	}
	defer d.Close()

	address := strings.TrimPrefix(d.EtcdURL(), "http://")
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	kv := pb.NewKVClient(conn)
	if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("greeting"), Value: []byte("hello")}); err != nil {
		log.Fatal(err)
	}
	answer, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("greeting")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s at revision %d\n", answer.Kvs[0].Value, answer.Kvs[0].ModRevision)
	// Output: hello at revision 2
}
