// A JetStream KV program that manages its own bucket. jetstream-languages.test.ts compares what it prints.
package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats.go"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
}

var operations = map[nats.KeyValueOp]string{nats.KeyValuePut: "PUT", nats.KeyValueDelete: "DEL", nats.KeyValuePurge: "PURGE"}

func show(what string, entry nats.KeyValueEntry) {
	fmt.Printf("%s: %d %s %s [%s]\n", what, entry.Revision(), operations[entry.Operation()], entry.Key(), entry.Value())
}

func main() {
	nc := must(nats.Connect(os.Args[1]))
	defer nc.Close()
	js := must(nc.JetStream(nats.MaxWait(time.Minute)))
	kv := must(js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "Stock-Go", History: 3, TTL: time.Hour}))

	must(kv.Create("chairs", []byte("1")))
	must(kv.PutString("lamps", "7"))
	must(kv.Update("chairs", []byte("2"), 1))
	must(kv.PutString("chairs", "3"))
	must(kv.PutString("chairs", "4"))
	check(kv.Delete("lamps"))
	status := must(kv.Status())
	fmt.Printf("status: %d values, history %d, TTL %.0f s\n", status.Values(), status.History(), status.TTL().Seconds())

	show("revision", must(kv.GetRevision("chairs", 3)))
	for _, revision := range []uint64{1, 2} {
		_, err := kv.GetRevision("chairs", revision)
		if errors.Is(err, nats.ErrKeyNotFound) {
			fmt.Printf("revision: %d not found\n", revision)
		}
	}
	for _, key := range []string{"chairs", "lamps"} {
		for _, entry := range must(kv.History(key)) {
			show("history", entry)
		}
	}
	for _, key := range must(kv.Keys()) {
		fmt.Println("key:", key)
	}

	watcher := must(kv.WatchAll())
	for entry := <-watcher.Updates(); entry != nil; entry = <-watcher.Updates() {
		show("initial", entry)
	}
	must(kv.Create("lamps", []byte("8")))
	check(kv.Purge("chairs"))
	show("change", <-watcher.Updates())
	show("change", <-watcher.Updates())
	check(watcher.Stop())

	check(kv.PurgeDeletes(nats.DeleteMarkersOlderThan(-1)))
	fmt.Printf("without markers: %d values\n", must(kv.Status()).Values())
	check(js.DeleteKeyValue("Stock-Go"))
	if _, err := js.KeyValue("Stock-Go"); errors.Is(err, nats.ErrBucketNotFound) {
		fmt.Println("bucket: not found")
	}
}
