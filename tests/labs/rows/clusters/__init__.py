"""No group runs twice, and none stops without need, while a cluster loses links, power or disks."""
