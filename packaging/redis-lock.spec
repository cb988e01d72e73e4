# scripts/package lays out the files in $TREE. They are packed as they are, and always to the same bytes.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _buildhost packages.invalid
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global build_mtime_policy clamp_to_source_date_epoch
# What the rpm of 2018 can read.
%global _binary_payload w9.gzdio
%global _rpmformat 4

Name: redis-lock
Version: %{getenv:VERSION}
Release: 1
Summary: Native lock commands for Redis and Valkey
License: MIT
AutoReqProv: no
Requires: libc.so.6(GLIBC_2.28)(64bit)

%description
%(cat packaging/description.txt)

%install
mkdir -p %{buildroot}
cp -a "$TREE/." %{buildroot}

%files
%defattr(-, root, root, 755)
%config(noreplace) /etc/needrestart/conf.d/redis-lock.conf
/usr/bin/*
/usr/lib/redis/modules/*
/usr/share/redis-lock
/usr/share/doc/redis-lock
/usr/share/man/man1/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
