// A program as it was written for JetStream's key-value buckets, given the domain of Ringraft: jetstream-languages.test.ts compares what it prints.
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/nats-io/nats.go"
)

func must(err error) {
	if err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
}

func main() {
	nc, err := nats.Connect(os.Args[1])
	must(err)
	defer nc.Close()
	js, err := nc.JetStream(nats.Domain("ringraft"))
	must(err)

	_, err = js.KeyValue("nowhere")
	fmt.Println("a bucket that is not there:", err)
	_, err = js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "nowhere"})
	fmt.Println("making it:", err)
	kv, err := js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "orders"})
	must(err)
	fmt.Println("making one that is there:", kv.Bucket())
	kv, err = js.KeyValue("orders")
	must(err)

	_, err = kv.Get("1001")
	fmt.Println("get:", errors.Is(err, nats.ErrKeyNotFound))
	created, err := kv.Create("1001", []byte("two chairs"))
	must(err)
	entry, err := kv.Get("1001")
	must(err)
	fmt.Printf("get: %s, its revision: %t, written in %d\n", entry.Value(), entry.Revision() == created, entry.Created().Year())
	_, err = kv.Create("1001", []byte("other"))
	fmt.Println("create again:", errors.Is(err, nats.ErrKeyExists))
	put, err := kv.PutString("1001", "three chairs")
	must(err)
	_, err = kv.Update("1001", []byte("late"), created)
	fmt.Println("update, too late:", err != nil)
	updated, err := kv.Update("1001", []byte("four chairs"), put)
	must(err)
	fmt.Println("revisions rise:", created < put && put < updated)
	fmt.Println("delete, too late:", kv.Delete("1001", nats.LastRevision(put)) != nil)
	must(kv.Delete("1001", nats.LastRevision(updated)))
	_, err = kv.Get("1001")
	fmt.Println("get:", errors.Is(err, nats.ErrKeyNotFound))
	_, err = kv.Create("1001", []byte("anew"))
	fmt.Println("create after delete:", err)
	must(kv.Purge("1001"))
	_, err = kv.Keys()
	fmt.Println("keys:", err)

	_, err = kv.PutString("go.a", "one")
	must(err)
	keys, err := kv.Keys()
	fmt.Println("keys:", keys, err)
	watcher, err := kv.Watch("go.*")
	must(err)
	fmt.Printf("watch: %s, then the marker: %t\n", (<-watcher.Updates()).Value(), <-watcher.Updates() == nil)
	must(kv.Delete("go.a"))
	entry = <-watcher.Updates()
	fmt.Println("watch:", entry.Key(), entry.Operation())
	must(watcher.Stop())
}
