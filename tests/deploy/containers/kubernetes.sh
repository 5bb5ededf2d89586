# Sourced by sandbox.sh: starts a Kubernetes cluster of one node, and loads the images.
pki=/etc/kubernetes/pki
admin=/etc/kubernetes/super-admin.conf
pods=10.244.0.0/24
services=10.96.0.0/16
rm -rf /etc/kubernetes # only from the overlay

# The container runtime and the pods' network.
mkdir cni
cat >cni/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{
    "type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true,
    "ipam": {"type": "host-local", "subnet": "$pods"}
}]}
END
cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "$PROGRAMS/usr/lib/cni"
conf_dir = "$HOME/cni"
END
start containerd --config containerd.toml

# The control plane. kubeadm only writes its credentials, and would look up the latest version if none were given.
cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $node_ip}
nodeRegistration: {name: node1, criSocket: "unix:///run/containerd/containerd.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.0
encryptionAlgorithm: ECDSA-P256
END
kubeadm init phase certs all --config kubeadm.yaml
kubeadm init phase kubeconfig all --config kubeadm.yaml
install -D -m 600 $admin .kube/config
start etcd --data-dir /run/etcd
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $node_ip \
    --service-cluster-ip-range $services --authorization-mode Node,RBAC --client-ca-file $pki/ca.crt \
    --tls-cert-file $pki/apiserver.crt --tls-private-key-file $pki/apiserver.key \
    --kubelet-client-certificate $pki/apiserver-kubelet-client.crt \
    --kubelet-client-key $pki/apiserver-kubelet-client.key --kubelet-preferred-address-types InternalIP \
    --service-account-key-file $pki/sa.pub --service-account-signing-key-file $pki/sa.key \
    --service-account-issuer https://kubernetes.default.svc
retry ctr version
for archive in "${archives[@]}"; do
    ctr --namespace k8s.io images import "$archive"
done
retry kubectl get --raw /readyz
start kube-controller-manager --kubeconfig $admin --leader-elect=false --secure-port 0 \
    --service-account-private-key-file $pki/sa.key --root-ca-file $pki/ca.crt --flex-volume-plugin-dir /run/flex
start kube-scheduler --kubeconfig $admin --leader-elect=false --secure-port 0

# The kubelet insists on three global sysctls. It sees plain files with its values, so the real ones stay unchanged.
for setting in kernel/panic=10 kernel/panic_on_oops=1 vm/overcommit_memory=1; do
    file=$(mktemp --tmpdir=/run)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true} # tolerates limits that it may not raise
oomScoreAdj: 0
cgroupDriver: cgroupfs
failSwapOn: false
volumePluginDir: /run/flex
clusterDNS: [$node_ip]
clusterDomain: cluster.local
resolvConf: ""
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
authentication: {x509: {clientCAFile: $pki/ca.crt}}
authorization: {mode: AlwaysAllow}
END
start kubelet --config kubelet.yaml --kubeconfig /etc/kubernetes/kubelet.conf --node-ip $node_ip
ip route add $services dev eth0
start kube-proxy --kubeconfig $admin --proxy-mode iptables --cluster-cidr $pods --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0

# Many clusters cache their own names for 30 s, which is the harder case. No other name exists.
cat >Corefile <<END
cluster.local:53 {
    kubernetes cluster.local {
        kubeconfig $admin kubernetes-super-admin@kubernetes
        ttl 30
    }
    cache 30
    loadbalance
}
.:53 {
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
start coredns -conf Corefile

start kubectl proxy --port 8001
retry kubectl --server http://127.0.0.1:8001 get --raw /readyz
start python "$here/stand_ins.py" http://127.0.0.1:8001
retry kubectl wait --for=condition=Ready node/node1
