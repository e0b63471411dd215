"""Power fencing with the unchanged fence_ipmilan and fence_redfish."""
