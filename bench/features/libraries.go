// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"iter"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"evensong/client"
	"evensong/replicated"
)

// A job has its own space, with one map. A member sends a window of messages, and then receives them.
const (
	mapName = "m"
	window  = 50
)

var dataFeatures = []string{"put", "get", "list", "watch", "transaction", "lock", "election"}

var (
	goAPI   = &api{features: append([]string{"message"}, dataFeatures...), prepare: prepareGo}
	etcdAPI = &api{features: append([]string{"watchers"}, dataFeatures...), isEtcd: true, prepare: prepareEtcd}
)

func (t target) options() []client.Option {
	if t.tls {
		return []client.Option{client.WithTLS(t.trust)}
	}
	return nil
}

func (t target) open(ctx context.Context, space string) (*replicated.Space, error) {
	s, err := replicated.Open(ctx, t.address(), space, replicated.WithClient(t.options()...))
	if err == nil {
		context.AfterFunc(ctx, func() { s.Close() })
	}
	return s, err
}

func (t target) openMap(ctx context.Context, j job) (*replicated.Space, *replicated.Map[string], error) {
	s, err := t.open(ctx, j.name)
	if err != nil {
		return nil, nil, err
	}
	m, err := replicated.OpenMap[string](ctx, s, mapName)
	return s, m, err
}

// mapWriter returns the work that puts all keys of a job.
func (t target) mapWriter(ctx context.Context, j job) (func() error, error) {
	s, m, err := t.openMap(ctx, j)
	return j.inBatches("", func(keys []string, value string) error {
		return s.Transact(ctx, func(tx *replicated.Tx) error {
			for _, key := range keys {
				m.In(tx).Put(key, value)
			}
			return nil
		})
	}), err
}

func (j job) inBatches(prefix string, put func(keys []string, value string) error) func() error {
	keys, value := j.keys(prefix), j.value()
	return func() error {
		for batch := range slices.Chunk(keys, writeKeys) {
			if err := put(batch, value); err != nil {
				return err
			}
		}
		return nil
	}
}

func prepareGo(ctx context.Context, t target, j job) (func() error, error) {
	if j.feature == "message" {
		return prepareMember(ctx, t, j)
	}
	s, m, err := t.openMap(ctx, j)
	if err != nil {
		return nil, err
	}
	keys, value := j.keys(""), j.value()
	held := func(context.Context, replicated.Token) error { return nil }
	switch j.feature {
	case "list": // an open map would answer from its copy
		err = m.Close()
	case "watch":
		next, stop := iter.Pull2(m.WatchSynced(ctx))
		_, err, _ := next()
		return func() (err error) {
			defer stop()
			for i := 0; i < j.count && err == nil; i++ {
				_, err, _ = next()
			}
			return err
		}, err
	}
	return j.repeated(map[string]func() error{
		"put": func() error { return m.Put(ctx, keys[0], value) },
		"get": func() error {
			got, err := m.Get(ctx, keys[0])
			return expect(len(got), j.bytes, err)
		},
		"list": func() error {
			m, err := replicated.OpenMap[string](ctx, s, mapName)
			if err != nil {
				return err
			}
			defer m.Close()
			all, err := m.All(ctx)
			return expect(len(all), j.count, err)
		},
		"transaction": func() error {
			return s.Transact(ctx, func(tx *replicated.Tx) error {
				for _, key := range keys {
					got, err := m.In(tx).Get(key)
					if err != nil {
						return err
					}
					m.In(tx).Put(key, got)
				}
				return nil
			})
		},
		"lock":     func() error { return s.Lock(ctx, j.name, held) },
		"election": func() error { return s.Lead(ctx, j.name, held) },
	}[j.feature]), err
}

func prepareMember(ctx context.Context, t target, j job) (func() error, error) {
	c, err := client.Dial(ctx, t.address(), append(t.options(), client.WithMembership(false))...)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, c.Abort)
	data := []byte(j.value())
	return func() (err error) {
		for left := j.count; left > 0; left -= window {
			for i := 0; i < min(left, window) && err == nil; i++ {
				err = c.Send(ctx, j.name, data)
			}
			for i := 0; i < min(left, window) && err == nil; i++ {
				_, err = c.Next(ctx)
			}
		}
		return err
	}, c.Join(ctx, j.name)
}

func (t target) dialEtcd(ctx context.Context) (*clientv3.Client, error) {
	config := clientv3.Config{Endpoints: []string{t.port}, Username: t.user, Password: t.user, Logger: zap.NewNop()}
	if t.tls {
		config.Endpoints[0], config.TLS = t.tlsPort, t.trust
	}
	e, err := clientv3.New(config)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { e.Close() })
	_, err = e.Get(ctx, "connect")
	return e, err
}

// etcdWriter returns the work that puts all keys of a job.
func (t target) etcdWriter(ctx context.Context, j job) (func() error, error) {
	e, err := t.dialEtcd(ctx)
	return j.inBatches(j.name+"/", func(keys []string, value string) error {
		var puts []clientv3.Op
		for _, key := range keys {
			puts = append(puts, clientv3.OpPut(key, value))
		}
		_, err := e.Txn(ctx).Then(puts...).Commit()
		return err
	}), err
}

func prepareEtcd(ctx context.Context, t target, j job) (func() error, error) {
	e, err := t.dialEtcd(ctx)
	if err != nil {
		return nil, err
	}
	prefix := j.name + "/"
	keys, value := j.keys(prefix), j.value()
	var session *concurrency.Session
	switch j.feature {
	case "watchers":
		return prepareWatchers(ctx, e, keys)
	case "watch":
		changes := e.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		created := <-changes
		return func() error {
			seen := 0
			for answer := range changes {
				if seen += len(answer.Events); seen >= j.count {
					break
				}
			}
			return expect(seen, j.count, nil)
		}, created.Err()
	case "lock", "election":
		session, err = concurrency.NewSession(e, concurrency.WithContext(ctx))
	}
	read := func() error {
		answer, err := e.Get(ctx, prefix, clientv3.WithPrefix())
		if err != nil {
			return err
		}
		return expect(len(answer.Kvs), j.count, nil)
	}
	return j.repeated(map[string]func() error{
		"put": func() error {
			_, err := e.Put(ctx, keys[0], value)
			return err
		},
		"get":  read,
		"list": read,
		"transaction": func() error {
			_, err := concurrency.NewSTM(e, func(tx concurrency.STM) error {
				for _, key := range keys {
					tx.Put(key, tx.Get(key))
				}
				return nil
			}, concurrency.WithAbortContext(ctx), concurrency.WithIsolation(concurrency.Serializable),
				concurrency.WithPrefetch(keys...))
			return err
		},
		"lock": func() error {
			m := concurrency.NewMutex(session, j.name)
			return errors.Join(m.Lock(ctx), m.Unlock(ctx))
		},
		"election": func() error {
			v := concurrency.NewElection(session, j.name)
			return errors.Join(v.Campaign(ctx, "me"), v.Resign(ctx))
		},
	}[j.feature]), err
}

// prepareWatchers sends all requests at once on one stream. etcd's library would wait for each answer.
func prepareWatchers(ctx context.Context, e *clientv3.Client, keys []string) (func() error, error) {
	stream, err := pb.NewWatchClient(e.ActiveConnection()).Watch(ctx)
	return func() error {
		go func() {
			for _, key := range keys {
				create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
				_ = stream.Send(&pb.WatchRequest{RequestUnion: create}) // Recv returns the stream's error
			}
		}()
		for range keys {
			answer, err := stream.Recv()
			if err != nil {
				return err
			} else if answer.Canceled {
				return errors.New(answer.CancelReason)
			}
		}
		return nil
	}, err
}
