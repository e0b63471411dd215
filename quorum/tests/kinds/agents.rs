//! Runs Debian's unmodified agents against Debian's unmodified services.
//!
//! Each resource is started, checked, stopped and checked again, in separate namespaces.

use super::namespace::{print_uncaptured, run_in_namespace, run_on_host};
use super::{ignore_progress, place};
use quorum_resources::kinds::{Outcome, ocf};
use std::path::Path;

/// One agent, and what it needs to run here.
struct Agent {
    name: &'static str,
    parameters: &'static [(&'static str, &'static str)],
    /// The program that the agent controls, and the Debian package that provides it.
    drives: (&'static str, &'static str),
    /// A setup script for what systemd or an administrator would normally provide.
    setup: &'static str,
}

/// Agents that need only the base system.
const BASE_SYSTEM_AGENTS: &[Agent] = &[
    Agent {
        name: "Dummy",
        parameters: &[("state", "/run/dummy")],
        drives: ("/bin/sh", "dash"),
        setup: "",
    },
    Agent {
        name: "Stateful",
        parameters: &[("state", "/run/stateful"), ("promotable", "true")],
        drives: ("/bin/sh", "dash"),
        setup: "",
    },
    Agent {
        name: "anything",
        parameters: &[
            ("binfile", "/bin/sleep"),
            ("cmdline_options", "600"),
            ("pidfile", "/run/sleep"),
        ],
        drives: ("/bin/sleep", "coreutils"),
        setup: "",
    },
    Agent {
        name: "symlink",
        parameters: &[("link", "/run/link"), ("target", "/etc/hosts")],
        drives: ("/bin/ln", "coreutils"),
        setup: "",
    },
];

/// Agents of commonly used services.
const SERVICE_AGENTS: &[Agent] = &[
    Agent {
        name: "Filesystem",
        parameters: &[
            ("device", "none"),
            ("directory", "/run/mounted"),
            ("fstype", "tmpfs"),
        ],
        drives: ("/sbin/modprobe", "kmod"),
        setup: "mkdir /run/mounted",
    },
    Agent {
        name: "IPaddr2",
        parameters: &[("ip", "10.0.0.50"), ("cidr_netmask", "24"), ("nic", "one")],
        drives: ("/sbin/ip", "iproute2"),
        setup: "ip link add one type veth peer name two; ip link set one up; ip link set two up; ip address add 10.0.0.1/24 dev one",
    },
    Agent {
        name: "nginx",
        parameters: &[
            ("httpd", "/usr/sbin/nginx"),
            ("configfile", "/etc/nginx/nginx.conf"),
        ],
        drives: ("/usr/sbin/nginx", "nginx-light"),
        setup: "",
    },
    Agent {
        name: "apache",
        parameters: &[
            ("httpd", "/usr/sbin/apache2"),
            ("configfile", "/etc/apache2/apache2.conf"),
        ],
        drives: ("/usr/sbin/apache2", "apache2"),
        setup: "mkdir /run/lock",
    },
    Agent {
        name: "redis",
        parameters: &[],
        drives: ("/usr/bin/redis-server", "redis-server"),
        setup: "",
    },
    Agent {
        name: "redis",
        parameters: &[("promotable", "true")],
        drives: ("/usr/bin/redis-server", "redis-server"),
        setup: "",
    },
    Agent {
        name: "pgsql",
        parameters: &[
            ("pgctl", "/usr/lib/postgresql/15/bin/pg_ctl"),
            ("pgdata", "/var/lib/postgresql/15/main"),
            ("config", "/etc/postgresql/15/main/postgresql.conf"),
            ("socketdir", "/run/postgresql"),
        ],
        drives: ("/usr/lib/postgresql/15/bin/pg_ctl", "postgresql"),
        setup: "install -d -o postgres /run/postgresql",
    },
    Agent {
        name: "mysql",
        parameters: &[
            ("binary", "/usr/bin/mysqld_safe"),
            ("config", "/etc/mysql/my.cnf"),
            ("log", "/run/mysqld/error.log"),
        ],
        drives: ("/usr/bin/mysqld_safe", "mariadb-server"),
        setup: "",
    },
    Agent {
        name: "rsyncd",
        parameters: &[("conffile", "/run/rsyncd.conf")],
        drives: ("/usr/bin/rsync", "rsync"),
        setup: "echo 'pid file = /run/rsyncd.pid' >/run/rsyncd.conf",
    },
    Agent {
        name: "vsftpd",
        parameters: &[("binpath", "vsftpd"), ("conffile", "/run/vsftpd.conf")],
        drives: ("/usr/sbin/vsftpd", "vsftpd"),
        setup: "install -d /run/vsftpd/empty
            printf 'listen=YES\nbackground=YES\nsecure_chroot_dir=/run/vsftpd/empty\n' >/run/vsftpd.conf",
    },
    Agent {
        name: "named",
        parameters: &[("named_user", "bind")],
        drives: ("/usr/bin/host", "bind9-host"),
        setup: "install -d -o bind /run/named",
    },
    Agent {
        name: "Squid",
        parameters: &[
            ("squid_exe", "/usr/sbin/squid"),
            ("squid_conf", "/etc/squid/squid.conf"),
            ("squid_pidfile", "/run/squid.pid"),
            ("squid_port", "3128"),
        ],
        drives: ("/usr/sbin/squid", "squid"),
        setup: "",
    },
    Agent {
        name: "slapd",
        parameters: &[
            ("config", "/etc/ldap/slapd.d"),
            ("user", "openldap"),
            ("group", "openldap"),
        ],
        drives: ("/usr/bin/ldapsearch", "ldap-utils"),
        setup: "install -d -o openldap /run/slapd",
    },
    Agent {
        name: "postfix",
        parameters: &[],
        drives: ("/usr/sbin/postfix", "postfix"),
        setup: "",
    },
    Agent {
        name: "dovecot",
        parameters: &[],
        drives: ("/usr/sbin/dovecot", "dovecot-core"),
        setup: "",
    },
    Agent {
        name: "rsyslog",
        parameters: &[
            ("configfile", "/etc/rsyslog.conf"),
            ("rsyslog_binary", "/usr/sbin/rsyslogd"),
        ],
        drives: ("/usr/sbin/rsyslogd", "rsyslog"),
        setup: "",
    },
    Agent {
        name: "anything",
        parameters: &[
            ("binfile", "/usr/sbin/smbd"),
            ("cmdline_options", "--foreground --no-process-group"),
        ],
        drives: ("/usr/sbin/smbd", "samba"),
        setup: "",
    },
];

const AGENTS_DIR: &str = "/usr/lib/ocf/resource.d/heartbeat";

/// Runs the agent in namespaces that contain no other services.
fn run(agent: &Agent) -> Outcome {
    run_on_host("mount -t tmpfs none /run; ip link set lo up");
    if !agent.setup.is_empty() {
        run_on_host(agent.setup);
    }
    let kind = format!("ocf:heartbeat:{}", agent.name);
    let mut resource = ocf::new(place(&kind, agent.parameters))?;
    resource.fits()?;
    resource.start(&mut ignore_progress)?;
    resource.check(true)?;
    resource.stop(&mut ignore_progress)?;
    let why = resource.check(false).expect_err("it is stopped").0;
    assert!(why.contains("the resource is not running"), "{kind}: {why}");
    resource.clear()
}

#[test]
fn agents_run_as_they_are() {
    let test = "agents::agents_run_as_they_are";
    if !Path::new(AGENTS_DIR).exists() {
        return test_support::skip("it needs the package resource-agents");
    }
    run_in_namespace(test, || {
        let setgroups = std::fs::read_to_string("/proc/self/setgroups").unwrap();
        for agent in BASE_SYSTEM_AGENTS {
            if agent.name == "anything" && setgroups.trim() == "deny" {
                test_support::skip("the agent `anything` calls su, which needs root");
                continue;
            }
            run(agent).unwrap_or_else(|why| panic!("{}: {why}", agent.name));
        }
    });
}

/// Prints one line for each agent.
#[test]
#[ignore = "wants a dozen services of Debian, and root"]
fn agents_of_services_run_as_they_are() {
    let test = "agents::agents_of_services_run_as_they_are";
    run_in_namespace(test, || {
        let mut failed = Vec::new();
        for agent in SERVICE_AGENTS {
            let (program, package) = agent.drives;
            let outcome = if Path::new(program).exists() {
                run(agent).map_or_else(|why| why.0, |()| "runs".to_owned())
            } else {
                format!("the package {package} is missing")
            };
            print_uncaptured(&format!("{:<12} {outcome}\n", agent.name));
            if outcome != "runs" {
                failed.push(agent.name);
            }
        }
        assert!(failed.is_empty(), "{failed:?}");
    });
}
