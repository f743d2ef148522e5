# shellcheck shell=bash
# Both manifests, with the manual's commands.

# Waits for the end of the rollout, and until the first two pods agree.
pods_list() { # members by status
    quietly kubectl rollout status statefulset swim --timeout=300s
    within 60 lists "$1" kubectl exec swim-0 --
    within 60 lists "$1" kubectl exec swim-1 --
}

write_keyring() { # keys
    jq --null-input '$ARGS.positional' --args "$@" >keyring
}

scale_pods() {
    quietly kubectl scale statefulset swim --replicas=6
    pods_list '6 alive'
    quietly kubectl scale statefulset swim --replicas=2
    pods_list '2 alive 4 left'
    quietly kubectl scale statefulset swim --replicas=3
    pods_list '3 alive 3 left'
}

# No new pod can start on a cordoned node, so the event falls into the gap.
replace_pod_during_event() {
    quietly kubectl cordon node
    quietly kubectl delete pod swim-2
    quietly kubectl exec swim-0 -- swim event meanwhile
    quietly kubectl uncordon node
    within 60 says 'user-event: meanwhile' kubectl logs swim-2
}

roll_out_wrong_key() {
    local right commands
    right=$(<keyring)
    write_keyring "$(swim keygen)"
    # The manual's last command would wait forever.
    commands=$(block 'kubectl replace' | grep -v 'rollout status')
    quietly bash -e -o pipefail -c "$commands"
    within 90 says 'the peer uses a different key' kubectl exec swim-2 -- swim ready -timeout=1s
    # The probe runs every 10 s.
    sleep 15
    local status
    status=$(kubectl get statefulset swim --output='jsonpath={.status.readyReplicas} {.status.updatedReplicas}')
    [[ $status == '2 1' ]]
    echo "$right" >keyring
}

rotate_key() {
    local old new keys
    old=$(jq --raw-output '.[0]' keyring)
    new=$(swim keygen)
    for keys in "$old $new" "$new $old" "$new"; do
        # shellcheck disable=SC2086
        write_keyring $keys
        follow 'kubectl replace'
        pods_list '3 alive'
    done
    quietly says "$new  [3/3]" kubectl exec swim-0 -- swim keys -list
}

operate() { # name of the manifest
    step "$1: 6 pods, then 2, then 3"
    scale_pods
    step "$1: all pods are deleted at once"
    quietly kubectl delete pods --selector=app=swim
    pods_list '3 alive'
    step "$1: a wrong key stops the rollout"
    roll_out_wrong_key
    step "$1: three rollouts rotate the key"
    rotate_key
}

play_kubernetes() {
    step "Kubernetes starts, with IPv$IP"
    start_kubernetes
    quietly kubectl label namespace default pod-security.kubernetes.io/enforce=restricted

    step 'kubernetes-snapshot.yaml: a cold start'
    follow '> swim.json'
    is_kept_secret keyring
    pods_list '3 alive'
    step 'kubernetes-snapshot.yaml: a replaced pod gets the events of the gap'
    replace_pod_during_event
    operate kubernetes-snapshot.yaml
    quietly kubectl delete --cascade=foreground --filename=swim-agent/dist/kubernetes-snapshot.yaml

    step 'kubernetes.yaml: replaces the manifest of the last release'
    quietly kubectl apply --filename=/released.yaml
    pods_list '3 alive'
    quietly kubectl apply --filename=swim-agent/dist/kubernetes.yaml
    quietly kubectl rollout status statefulset swim --timeout=300s
    pods_list '3 alive'
    operate kubernetes.yaml

    step 'kubernetes.yaml: changes over to the snapshot'
    # As text, the name of the eleventh pod comes before that of the third.
    quietly kubectl scale statefulset swim --replicas=11
    pods_list '11 alive'
    sed --in-place 's/replicas: 3/replicas: 11/' swim-agent/dist/kubernetes-snapshot.yaml
    follow cascade=orphan
    pods_list '11 alive'
    quietly kubectl exec swim-10 -- test -s /var/lib/swim/snapshot
}
