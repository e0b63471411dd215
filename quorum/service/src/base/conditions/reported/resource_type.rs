//! The faults that resource types find and describe themselves.

use super::Describe;
use quorum_resources::kinds::TypeFault;

impl Describe for TypeFault {
    fn topic(&self) -> &str {
        "resources"
    }

    fn describe(&self, node: &str) -> String {
        self.sentence(node)
    }

    fn next_step(&self, node: &str) -> String {
        self.advice(node)
    }
}

#[cfg(test)]
mod tests {
    use super::super::NodeFault;
    use quorum_core::conditions::Kind;
    use quorum_core::verdict::HostFault;

    #[test]
    fn a_full_disk_is_a_value_on_the_wire() {
        let sent = serde_json::json!({
            "reason": "nfs", "group": "files", "resource": "nfs", "symptom": "full", "path": "/srv",
        });
        let fault: NodeFault = serde_json::from_value(sent.clone()).unwrap();
        assert_eq!(fault.kind(), Kind::NfsFault);
        assert_eq!(
            fault.wording().describe("b"),
            "/srv is full, so the clients of files.nfs on b may lose their locks in a failover"
        );
        assert_eq!(serde_json::to_value(fault).unwrap(), sent);
    }

    #[test]
    fn a_fault_that_no_type_decodes_is_unknown() {
        let sent = serde_json::json!([
            {"reason": "nfs", "group": "files", "resource": "nfs", "symptom": "later"},
            {"reason": "address"},
            7,
        ]);
        let faults = super::super::deserialize_all(sent).unwrap();
        assert_eq!(faults, vec![NodeFault::Unknown; 3]);
    }
}
