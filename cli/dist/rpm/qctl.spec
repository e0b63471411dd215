# Built by cli/dist/rpm-package, which stages finished files: nothing is compiled or stripped here.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w6.zstdio

Name:     %{qctl_name}
Version:  %{qctl_version}
Release:  1%{?dist}
License:  MIT OR Apache-2.0
%if "%{name}" == "qctl"
Summary:  Failover cluster and toolkit for quorum disks
Provides: qctl-toolkit = %{version}-%{release}
Obsoletes: qctl-toolkit <= %{version}
Requires(preun): coreutils
Suggests: curl
%else
Summary:  Toolkit for quorum disks
Conflicts: qctl
%endif

%description
Arbitrates, inspects and fences shared disks by SCSI and NVMe reservations, and
keeps a crash-safe log on them. The package qctl also runs services on a group
of machines, each on one machine at a time.

%install
cp -a %{_sourcedir}/root/. %{buildroot}

%if "%{name}" == "qctl"
%pre
# RPM passes the number of versions that will be installed. Translate it to dpkg's arguments.
if [ "$1" -gt 1 ]; then set -- upgrade; else set -- install; fi
%include %{_sourcedir}/preinst

%post
if [ "$1" -gt 1 ]; then set -- configure earlier; else set -- configure ""; fi
%include %{_sourcedir}/postinst

%preun
if [ "$1" -eq 0 ]; then set -- remove; else set -- upgrade; fi
%include %{_sourcedir}/prerm

%postun
if [ "$1" -eq 0 ]; then set -- remove; else set -- upgrade; fi
%include %{_sourcedir}/postrm
%else
%post
set -- configure
%include %{_sourcedir}/reload-units

%postun
%include %{_sourcedir}/reload-units
%endif

%files
%dir /etc/qctl
/usr/bin/qctl
/usr/sbin/fence_qctl
/usr/lib/ocf/resource.d/qctl
/usr/lib/systemd/system/*.service
/usr/share/bash-completion/completions/qctl
/usr/share/fish/vendor_completions.d/qctl.fish
/usr/share/zsh/site-functions/_qctl
/usr/share/qctl
%doc /usr/share/doc/%{name}
%doc /usr/share/man/man1/*
%license /usr/share/licenses/%{name}
