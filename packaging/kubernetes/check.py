#!/usr/bin/env python3
"""Checks manifests, and the containers and volumes in values for Helm, against the schema of Kubernetes.

usage: packaging/kubernetes/check.py FILE...
"""

import sys

import kubernetes_validate
import yaml


def pod(values):
    """The pod that a chart makes of these values; charts differ in the names."""
    server = values.get("master") or values.get("replica", values)
    containers = server.get("initContainers") or server["extraInitContainers"]
    mounts = server["extraVolumeMounts"]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "locks"},
        "spec": {
            "initContainers": containers,
            "containers": [{"name": "server", "image": "server", "volumeMounts": mounts}],
            "volumes": server["extraVolumes"],
        },
    }


for path in sys.argv[1:]:
    with open(path, encoding="utf-8") as file:
        for document in yaml.safe_load_all(file):
            manifest = document if "kind" in document else pod(document)
            kubernetes_validate.validate(manifest, "1.30", strict=True)
