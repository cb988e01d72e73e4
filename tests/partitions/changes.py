"""An operator's changes to a quorum between faults, as in docs/operate/quorum-operations.md."""

import faults


def wait_out_leases(stage):
    """The wait for `lock.quorum-max-ttl`, which a fault fills."""
    faults.strike(stage, stage.layout.ttl_ms / 1000)


def reconnect(stage):
    """Fails unless the coordinators can log in anew with what they have now."""
    for node in stage.layout.servers:
        node.call("CLIENT", "KILL", "USER", "coordinator")
    stage.layout.wait_until_reached()


def remove_node(stage):
    quorum = stage.layout
    name = stage.random.choice(list(quorum.nodes))
    node = quorum.nodes.pop(name)
    quorum.publish_nodes()
    stage.tell(f"removed {name}")
    wait_out_leases(stage)
    return name, node


def add_node(stage, name, node):
    stage.layout.nodes[name] = node
    stage.layout.publish_nodes()
    stage.tell(f"added {name} on {node}")
    wait_out_leases(stage)


def replace_node(stage):
    _, old = remove_node(stage)
    old.stop()
    add_node(stage, *stage.layout.start_named_node())


def move_name(stage):
    """The old node keeps running, so a coordinator that does not follow the name would use it."""
    name, old = remove_node(stage)
    new = stage.layout.start_node()
    stage.network.point(name, new.host)
    add_node(stage, name, new)
    old.stop()
    stage.layout.wait_until_reached()


def replace_behind_name(stage):
    """The list stays as it is, so only a look-up leads the coordinators to the new node."""
    quorum = stage.layout
    name = stage.random.choice(list(quorum.nodes))
    quorum.nodes[name].stop()
    quorum.nodes[name] = new = quorum.start_node()
    stage.network.point(name, new.host)
    stage.tell(f"stopped {name}, and moved the name to {new}")
    quorum.wait_until_reached()


def rotate_password(stage):
    quorum = stage.layout
    old, quorum.password = quorum.password, f"after-{quorum.password}"
    for node in quorum.servers:
        node.call("ACL", "SETUSER", "coordinator", f">{quorum.password}")
        node.options["user"] = quorum.user()
    for coordinator in quorum.coordinators:
        coordinator.configure({"quorum.password": quorum.password})
    for node in quorum.servers:
        node.call("ACL", "SETUSER", "coordinator", f"<{old}")
    stage.tell("rotated the password")
    reconnect(stage)


def rotate_certificates(stage):
    """With a new authority. The coordinators are told nothing."""
    certificates = stage.layout.certificates
    for step in certificates.add_authority, certificates.issue, certificates.drop_old_authority:
        step()
        for node in stage.layout.servers:
            # Setting a path again makes the server read its files.
            node.configure(certificates.options)
    stage.tell("rotated the certificates")
    reconnect(stage)


ALL = [replace_node, move_name, replace_behind_name, rotate_password, rotate_certificates]
