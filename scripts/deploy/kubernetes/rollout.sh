#!/bin/sh
# Replaces the outdated pods of the StatefulSet kvd, one at a time. Arguments go to kubectl: sh rollout.sh --namespace shop
#
# Pods are evicted, not deleted, so the API server checks the disruption budget even if a `kubectl drain` runs at the same time.
# A pod that is down is replaced first. A ready pod is evicted only while Kubernetes and `kvctl node ready` find all nodes ready.
# A cluster below feature level 18 is refused: its nodes must all be replaced at once.
# The caller must be allowed to read the StatefulSet and its pods, and to create pods/exec and pods/eviction.
# The script keeps no state: it may be interrupted and run again. It exits with 1 after ROLLOUT_TIMEOUT seconds without progress.
set -eu

timeout=${ROLLOUT_TIMEOUT:-900}
lowest_level=18
set_fields='{.metadata.namespace} {.spec.replicas} {.metadata.generation}|{.status.observedGeneration}|{.status.updateRevision}'
pod_fields='{.metadata.name}|{.metadata.uid}|{.metadata.labels.controller-revision-hash}'
pod_fields="$pod_fields"'|{.status.conditions[?(@.type=="Ready")].status}|{.metadata.deletionTimestamp}'

# Asks the ready pod `asked` for the cluster's feature level, and exits if it is too low. Returns 1 if the pod cannot tell.
check_level() {
  if ! said=$(kubectl "$@" exec "$asked" -c kvd -- kvctl cluster settings -o json 2>&1); then
    obstacle="kvctl cluster settings: $said"
    return 1
  fi
  level=$(printf %s "$said" | tr -d ' \n' | sed -n 's/.*"level":{"current":\([0-9]*\).*/\1/p')
  [ "${level:-1}" -lt "$lowest_level" ] || return 0
  echo "the cluster is at feature level ${level:-1}, but a rollout requires at least $lowest_level. Stop all nodes, then start all of them" \
    "with the new release: kubectl --namespace $namespace delete pods -l app.kubernetes.io/name=kvd" >&2
  exit 1
}

# Evicts at most one pod. Returns 0 if it did, and otherwise sets `obstacle`, which is empty when the rollout is complete.
step() {
  obstacle='kubectl cannot read the StatefulSet and its pods'
  found=$(kubectl "$@" get statefulset kvd -o jsonpath="$set_fields") || return 1
  pods=$(kubectl "$@" get pods -l app.kubernetes.io/name=kvd -o jsonpath="{range .items[*]}$pod_fields{\"\\n\"}{end}") || return 1
  IFS=' |' read -r namespace replicas generation observed revision <<END
$found
END
  obstacle='Kubernetes has not processed the change yet'
  [ "$generation" = "$observed" ] || return 1

  count=0 away='' ready_outdated='' unready_outdated=''
  while IFS='|' read -r name uid hash ready deleted; do
    [ -n "$name" ] || continue
    count=$((count + 1))
    if [ -n "$deleted" ] || [ "$ready" != True ]; then away="$away $name"; fi
    if [ -n "$deleted" ] || [ "$hash" = "$revision" ]; then continue; fi
    if [ "$ready" = True ]; then ready_outdated="$name $uid"; else unready_outdated="$name $uid"; fi
  done <<END
$pods
END

  # A pod that is not ready goes first: it is away already, and the change may be its repair.
  next=${unready_outdated:-$ready_outdated}
  name=${next% *} uid=${next#* }
  asked=${ready_outdated% *}
  # Without a manager the level is unknown, but the repair of a pod must not wait for one.
  if [ -n "$asked" ] && ! check_level "$@" && [ -z "$unready_outdated" ] && [ -z "$away" ]; then return 1; fi
  if [ -z "$unready_outdated" ]; then
    obstacle="not ready:$away"
    [ -z "$away" ] || return 1
    obstacle="there are $count pods instead of $replicas"
    [ "$count" = "$replicas" ] || return 1
    obstacle=''
    [ -n "$next" ] || return 1
    # Kubernetes takes most of a minute to notice a failed node or machine. The cluster knows sooner.
    if ! said=$(kubectl "$@" exec "$name" -c kvd -- kvctl node ready 2>&1); then
      obstacle="kvctl node ready: $said"
      return 1
    fi
  fi

  eviction='{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"},"deleteOptions":{"preconditions":{"uid":"%s"}}}'
  path="/api/v1/namespaces/$namespace/pods/$name/eviction"
  # shellcheck disable=SC2059
  if ! said=$(printf "$eviction" "$name" "$uid" | kubectl "$@" create --raw "$path" -f - 2>&1); then
    obstacle="$name cannot be evicted: $said"
    return 1
  fi
  echo "replacing $name"
}

# A wrong namespace or context fails at once.
kubectl "$@" get statefulset kvd >/dev/null
told='' since=$(date +%s)
while :; do
  if step "$@"; then
    told='' since=$(date +%s)
  elif [ -z "$obstacle" ]; then
    echo 'all pods are up to date and ready'
    exit 0
  elif [ $(($(date +%s) - since)) -ge "$timeout" ]; then
    echo "the rollout has stopped: $obstacle" >&2
    exit 1
  elif [ "$obstacle" != "$told" ]; then
    echo "waiting: $obstacle"
    told=$obstacle
  fi
  sleep 2
done
