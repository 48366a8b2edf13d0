//! Generates `OUT/inventory.json`, the inventory of the playbook in `examples/ansible`. Its paths start at
//! `OUT`, so that the folder can be moved.

use crate::files::{read_toml, write_public};
use crate::topology::{Node, Topology};
use crate::write::operator_folder;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Writes the inventory if it has changed. The nodes' configurations must have been written.
pub(crate) fn write_inventory(topology: &Topology, out: &Path) -> anyhow::Result<()> {
    let path = out.join("inventory.json");
    let text = format!("{:#}\n", inventory(topology, out)?);
    if std::fs::read_to_string(&path).is_ok_and(|existing| existing == text) {
        return Ok(());
    }
    write_public(&path, text.as_bytes())
}

fn inventory(topology: &Topology, out: &Path) -> anyhow::Result<Value> {
    let operator = topology.operators.first().map_or("", String::as_str);
    let debian = json!({ "ansible_python_interpreter": "/usr/bin/python3" });
    let mut groups = json!({
        "all": {
            "vars": {
                "ansible_pipelining": true,
                "concord_operator_folder": operator_folder(Path::new(""), operator),
            },
        },
        "concord_nodes": { "hosts": {}, "vars": debian },
        "concord_balancers": { "hosts": {}, "vars": debian },
    });
    let mut purposes: BTreeMap<String, Vec<String>> = BTreeMap::new();

    for node in topology.nodes()?.iter().filter(|node| node.pod.is_none()) {
        let region_group = format!("region_{}", node.region.replace('-', "_"));
        groups[region_group]["hosts"][&node.host] = json!({});
        groups["concord_nodes"]["hosts"][&node.host] = node_variables(topology, out, node);
        purposes
            .entry(node.host.clone())
            .or_default()
            .push(node.to_string());
    }

    if topology.balancer.is_some() {
        for (region, endpoint) in &topology.endpoints {
            for machine in endpoint.machines() {
                groups["concord_balancers"]["hosts"][&machine] = json!({ "concord_region": region });
                purposes
                    .entry(machine)
                    .or_default()
                    .push(format!("the balancer of {region}"));
            }
        }
    }

    // Such a topology is valid, but the playbook would install one set of files over another.
    for (machine, purposes) in purposes.iter().filter(|(_, purposes)| purposes.len() > 1) {
        groups["all"]["hosts"][machine]["concord_conflict"] = json!(format!(
            "The topology puts {} on {machine}, but the playbook needs a machine for each.",
            purposes.join(" and ")
        ));
    }
    Ok(groups)
}

fn node_variables(topology: &Topology, out: &Path, node: &Node) -> Value {
    let folder = format!("{}/node-{}", node.region, node.id);

    // Setup keeps an edited file even if it is malformed. The playbook then has `kmsd` report the mistake.
    let config: Value = read_toml(&out.join(&folder).join("kmsd.toml")).unwrap_or_default();
    let shared_folders: Vec<&str> = [&config["backup"]["folder"], &config["audit"]["archive"]]
        .into_iter()
        .filter_map(Value::as_str)
        .filter(|location| location.starts_with('/'))
        .collect();

    json!({
        "concord_region": node.region,
        "concord_node_id": node.id,
        "concord_folder": folder,
        "concord_data_dir": config["data_dir"].as_str().unwrap_or(&topology.data_dir),
        "concord_shared_folders": shared_folders,
        "concord_root_key_files": root_key_files(&config["seal"]),
    })
}

/// Returns the names of the files that a node may replace or delete when its seals change.
pub(crate) fn root_key_files(section: &Value) -> BTreeSet<&str> {
    let named = section.as_object().into_iter().flat_map(|seals| seals.values());
    named
        .chain([section])
        .filter_map(|seal| Path::new(seal["path"].as_str()?).file_name()?.to_str())
        .chain(["root.key"])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "cluster = 'prod'\naccount = '111122223333'\noperators = ['alice']\n\
                         regions.us-east-1 = { 1 = 'us-1', 2 = '[2001:db8::2]' }\n\
                         endpoints.us-east-1.host = 'kms'\n";
    const BALANCER: &str = "balancer.networks = ['10.0.9.0/28']\n";

    fn generate(additions: &str) -> anyhow::Result<Value> {
        let out = tempfile::tempdir()?;
        let folder = out.path().join("us-east-1/node-1");
        std::fs::create_dir_all(&folder)?;
        let config =
            "data_dir = '/data'\nbackup.folder = '/mnt/backups'\naudit.archive = 's3://bucket/audit'";
        std::fs::write(folder.join("kmsd.toml"), config)?;

        let path = out.path().join("topology.toml");
        std::fs::write(&path, format!("{NODES}{additions}"))?;
        inventory(&Topology::read(&path)?, out.path())
    }

    fn with_machines(list: &str) -> anyhow::Result<Value> {
        generate(&format!("{BALANCER}endpoints.us-east-1.machines = {list}"))
    }

    #[test]
    fn node_gets_the_folders_of_its_own_configuration() {
        let groups = generate("").unwrap();

        let node = &groups["concord_nodes"]["hosts"]["us-1"];
        assert_eq!(node["concord_folder"], "us-east-1/node-1");
        assert_eq!(node["concord_data_dir"], "/data");
        assert_eq!(node["concord_shared_folders"], json!(["/mnt/backups"]));
        assert_eq!(
            groups["region_us_east_1"]["hosts"],
            json!({ "us-1": {}, "2001:db8::2": {} })
        );
        assert_eq!(
            groups["all"]["vars"]["concord_operator_folder"],
            "operators/alice"
        );
        assert!(!groups.to_string().contains("concord_conflict"));
    }

    #[test]
    fn every_file_seal_counts_as_a_root_key_file() {
        let section =
            json!({ "provider": "file", "path": "a.key", "second": { "path": "/etc/concord/b.key" } });

        assert_eq!(
            root_key_files(&section),
            BTreeSet::from(["a.key", "b.key", "root.key"])
        );
    }

    #[test]
    fn balancers_are_the_listed_machines_or_else_the_host() {
        let variables = json!({ "concord_region": "us-east-1" });
        for (groups, expected) in [
            (generate(""), json!({})),
            (generate(BALANCER), json!({ "kms": variables })),
            (
                with_machines("['a', 'b']"),
                json!({ "a": variables, "b": variables }),
            ),
        ] {
            assert_eq!(groups.unwrap()["concord_balancers"]["hosts"], expected);
        }
    }

    #[test]
    fn machine_with_two_purposes_is_marked() {
        let groups = with_machines("['us-1']").unwrap();

        let conflict = groups["all"]["hosts"]["us-1"]["concord_conflict"].to_string();
        assert!(
            conflict.contains("node 1 in us-east-1 and the balancer of us-east-1"),
            "{conflict}"
        );
    }

    #[test]
    fn malformed_or_unused_machines_are_rejected() {
        for result in [
            with_machines("[]"),
            with_machines("['lb:22']"),
            generate("endpoints.us-east-1.machines = ['lb']"),
        ] {
            let error = format!("{:#}", result.unwrap_err());
            assert!(error.contains("endpoints.us-east-1.machines"), "{error}");
        }
    }
}
