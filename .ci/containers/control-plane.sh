# shellcheck shell=bash
# A Kubernetes cluster of one node, with DNS and a default storage class. With IP=6, it has only IPv6.

export KUBECONFIG=/k8s/config

write_credentials() {
    quietly openssl req -x509 -newkey rsa:2048 -nodes -keyout /k8s/key -out /k8s/crt -subj /CN=k8s \
        -addext subjectAltName=IP:127.0.0.1
    local token
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >/k8s/tokens
    quietly kubectl config set-cluster local --server=https://127.0.0.1:6443 --certificate-authority=/k8s/crt
    quietly kubectl config set-credentials admin --token="$token"
    quietly kubectl config set-context local --cluster=local --user=admin
    quietly kubectl config use-context local
}

start_api_server() { # address of the node, network of the services
    start etcd etcd --data-dir /run/etcd
    start apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address="$1" \
        --token-auth-file=/k8s/tokens --tls-cert-file=/k8s/crt --tls-private-key-file=/k8s/key \
        --service-account-key-file=/k8s/key --service-account-signing-key-file=/k8s/key --service-account-issuer=local \
        --service-cluster-ip-range="$2" --kubelet-preferred-address-types=InternalIP
    within 120 kubectl get --raw /readyz
    start controllers kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false --root-ca-file=/k8s/crt
    start scheduler kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false
}

start_containerd() { # network of the pods
    mkdir /k8s/cni
    cat >/k8s/cni/pods.conflist <<END
{
  "cniVersion": "0.4.0",
  "name": "pods",
  "plugins": [{"type": "bridge", "isDefaultGateway": true, "ipam": {"type": "host-local", "subnet": "$1"}}]
}
END
    cat >/k8s/containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/k8s/cni"}
# These three need privileges that a user namespace lacks.
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
END
    start containerd containerd --config /k8s/containerd.toml
}

# Gives the node the agent's image under each name that a manifest uses, and an image that holds a pod's namespaces.
import_images() {
    mkdir /k8s/pause
    cp /usr/bin/catatonit /k8s/pause
    printf 'FROM scratch\nCOPY catatonit /\nUSER 65535\nENTRYPOINT ["/catatonit", "-P"]\n' >/k8s/pause/Dockerfile
    quietly on 1 docker build --tag localhost/pause:1 /k8s/pause

    local name names
    mapfile -t names < <(awk '$1 == "image:" {print $2}' swim-agent/dist/kubernetes*.yaml /released.yaml | sort -u)
    for name in "${names[@]}"; do
        on 1 docker tag swim "$name"
    done
    on 1 docker save --output /k8s/images.tar localhost/pause:1 "${names[@]}"
    within 30 ctr --namespace k8s.io images import /k8s/images.tar
}

start_kubelet() { # address of the node
    cat >/k8s/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: "$1"
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: ["$1"]
clusterDomain: cluster.local
resolvConf: ""
# The sandbox cannot limit resources, and its images cannot be pulled again.
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
evictionHard: {memory.available: 0%}
imageGCHighThresholdPercent: 100
END
    start kubelet kubelet --kubeconfig="$KUBECONFIG" --config=/k8s/kubelet.yaml --node-ip="$1"
}

start_dns() {
    cat >/k8s/Corefile <<END
. {
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG local
    }
}
END
    start coredns coredns -conf /k8s/Corefile
}

# There is no provisioner, so the default class gets its volumes in advance.
add_volumes() { # how many
    quietly kubectl apply --filename=- <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
END
    local number
    for number in $(seq "$1"); do
        mkdir -p "/k8s/volumes/$number"
        quietly kubectl apply --filename=- <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-$number}
spec:
  storageClassName: local
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  local: {path: /k8s/volumes/$number}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}
END
    done
}

start_kubernetes() {
    local node=192.0.2.1 pods=10.244.0.0/24 services=10.96.0.0/24
    if [[ $IP == 6 ]]; then
        node=fd00:1::1 pods=fd00:2::/64 services=fd00:3::/112
        ip address add "$node/64" dev lan nodad
    else
        ip address add "$node/24" dev lan
    fi
    ip link set lo up
    hostname node
    mkdir /k8s

    write_credentials
    start_containerd "$pods"
    start_api_server "$node" "$services"
    import_images
    start_kubelet "$node"
    start_dns
    add_volumes 11
    within 120 kubectl wait --for=condition=Ready node/node
    within 60 kubectl get serviceaccount default
}
