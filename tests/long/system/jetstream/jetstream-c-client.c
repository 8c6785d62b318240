/* A program as it was written for JetStream's key-value buckets, given the domain of Ringraft: jetstream-languages.test.ts compares what it prints. */
#include <nats/nats.h>
#include <stdio.h>

static void say(const char *what, natsStatus status) { printf("%s: %s\n", what, natsStatus_GetText(status)); }

int main(int count, char **arguments) {
    natsConnection *connection = NULL;
    jsCtx *context = NULL;
    kvStore *orders = NULL;
    kvEntry *entry = NULL;
    kvWatcher *watcher = NULL;
    kvKeysList keys = {0};
    jsOptions options;
    uint64_t created = 0, updated = 0;

    if (count != 2 || natsConnection_ConnectTo(&connection, arguments[1]) != NATS_OK) return 1;
    jsOptions_Init(&options);
    options.Domain = "ringraft";
    if (natsConnection_JetStream(&context, connection, &options) != NATS_OK) return 1;
    say("a bucket that is not there", js_KeyValue(&orders, context, "nowhere"));
    say("a bucket", js_KeyValue(&orders, context, "orders"));
    say("get", kvStore_Get(&entry, orders, "1001"));
    say("create", kvStore_CreateString(&created, orders, "1001", "two chairs"));
    say("create again", kvStore_CreateString(&updated, orders, "1001", "other"));
    say("get", kvStore_Get(&entry, orders, "1001"));
    if (entry == NULL) return 1;
    printf("%s, its revision: %d\n", kvEntry_ValueString(entry), kvEntry_Revision(entry) == created);
    say("update", kvStore_UpdateString(&updated, orders, "1001", "three chairs", created));
    say("update, too late", kvStore_UpdateString(&updated, orders, "1001", "late", created));
    say("delete", kvStore_Delete(orders, "1001"));
    say("get", kvStore_Get(&entry, orders, "1001"));
    say("create after delete", kvStore_CreateString(&created, orders, "1001", "anew"));
    say("purge", kvStore_Purge(orders, "1001", NULL));
    say("put", kvStore_PutString(&created, orders, "c.a", "one"));
    say("keys", kvStore_Keys(&keys, orders, NULL));
    printf("%d key: %s\n", keys.Count, keys.Count > 0 ? keys.Keys[0] : "");
    say("watch", kvStore_Watch(&watcher, orders, "c.*", NULL));
    if (kvWatcher_Next(&entry, watcher, 60000) != NATS_OK || entry == NULL) return 1;
    printf("%s is %s\n", kvEntry_Key(entry), kvEntry_ValueString(entry));
    if (kvWatcher_Next(&entry, watcher, 60000) != NATS_OK || entry != NULL) return 1;
    say("delete", kvStore_Delete(orders, "c.a"));
    if (kvWatcher_Next(&entry, watcher, 60000) != NATS_OK || entry == NULL) return 1;
    printf("%s is deleted: %d\n", kvEntry_Key(entry), kvEntry_Operation(entry) == kvOp_Delete);
    return 0;
}
