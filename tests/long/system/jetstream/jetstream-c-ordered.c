/* A JetStream KV program that manages its own bucket. jetstream-languages.test.ts compares what it prints. */
#include <inttypes.h>
#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>

static const int64_t waitMs = 60000;
static const int64_t nanosecondsPerSecond = 1000000000;

static void must(natsStatus status) {
    if (status == NATS_OK) return;
    printf("failed: %s\n", nats_GetLastError(NULL));
    exit(1);
}

static void show(const char *what, kvEntry *entry) {
    kvOperation operation = kvEntry_Operation(entry);
    const char *name = operation == kvOp_Put ? "PUT" : operation == kvOp_Delete ? "DEL" : "PURGE";
    printf("%s: %" PRIu64 " %s %s [%s]\n", what, kvEntry_Revision(entry), name, kvEntry_Key(entry), kvEntry_ValueString(entry));
}

static void showHistory(kvStore *kv, const char *key) {
    kvEntryList list = {0};
    must(kvStore_History(&list, kv, key, NULL));
    for (int at = 0; at < list.Count; at++) show("history", list.Entries[at]);
}

/* Returns NULL at the end of the initial entries. */
static kvEntry *next(kvWatcher *watcher) {
    kvEntry *entry = NULL;
    must(kvWatcher_Next(&entry, watcher, waitMs));
    return entry;
}

int main(int count, char **arguments) {
    natsConnection *connection = NULL;
    jsCtx *context = NULL;
    kvStore *kv = NULL;
    kvStatus *status = NULL;
    kvEntry *entry = NULL;
    kvWatcher *watcher = NULL;
    kvKeysList keys = {0};
    jsOptions options;
    kvConfig config;
    kvPurgeOptions purge;

    if (count != 2) return 1;
    must(natsConnection_ConnectTo(&connection, arguments[1]));
    jsOptions_Init(&options);
    options.Wait = waitMs;
    must(natsConnection_JetStream(&context, connection, &options));
    kvConfig_Init(&config);
    config.Bucket = "Stock-C";
    config.History = 3;
    config.TTL = 3600 * nanosecondsPerSecond;
    must(js_CreateKeyValue(&kv, context, &config));

    must(kvStore_CreateString(NULL, kv, "chairs", "1"));
    must(kvStore_PutString(NULL, kv, "lamps", "7"));
    must(kvStore_UpdateString(NULL, kv, "chairs", "2", 1));
    must(kvStore_PutString(NULL, kv, "chairs", "3"));
    must(kvStore_PutString(NULL, kv, "chairs", "4"));
    must(kvStore_Delete(kv, "lamps"));
    must(kvStore_Status(&status, kv));
    printf("status: %" PRIu64 " values, history %" PRId64 ", TTL %" PRId64 " s\n", kvStatus_Values(status),
           kvStatus_History(status), kvStatus_TTL(status) / nanosecondsPerSecond);

    must(kvStore_GetRevision(&entry, kv, "chairs", 3));
    show("revision", entry);
    for (int revision = 1; revision <= 2; revision++)
        if (kvStore_GetRevision(&entry, kv, "chairs", revision) == NATS_NOT_FOUND) printf("revision: %d not found\n", revision);
    showHistory(kv, "chairs");
    showHistory(kv, "lamps");
    must(kvStore_Keys(&keys, kv, NULL));
    for (int at = 0; at < keys.Count; at++) printf("key: %s\n", keys.Keys[at]);

    must(kvStore_WatchAll(&watcher, kv, NULL));
    while ((entry = next(watcher)) != NULL) show("initial", entry);
    must(kvStore_CreateString(NULL, kv, "lamps", "8"));
    must(kvStore_Purge(kv, "chairs", NULL));
    show("change", next(watcher));
    show("change", next(watcher));
    must(kvWatcher_Stop(watcher));

    kvPurgeOptions_Init(&purge);
    purge.DeleteMarkersOlderThan = -1;
    must(kvStore_PurgeDeletes(kv, &purge));
    must(kvStore_Status(&status, kv));
    printf("without markers: %" PRIu64 " values\n", kvStatus_Values(status));
    must(js_DeleteKeyValue(context, "Stock-C"));
    if (js_KeyValue(&kv, context, "Stock-C") == NATS_NOT_FOUND) printf("bucket: not found\n");
    return 0;
}
