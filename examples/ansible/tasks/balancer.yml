---
- name: Look for HAProxy
  ansible.builtin.stat:
    path: /usr/sbin/haproxy
    get_checksum: false
  register: concord_haproxy

- name: Install HAProxy
  ansible.builtin.apt:
    name: haproxy
    install_recommends: false
    update_cache: true
  when: not concord_haproxy.stat.exists

- name: Install its configuration
  ansible.builtin.copy:
    src: "{{ inventory_dir }}/{{ concord_region }}/haproxy.cfg"
    dest: /etc/haproxy/haproxy.cfg
    mode: "0644"
    backup: true
    validate: haproxy -c -f %s

# The copy is written after the reload, so a run that was interrupted loses no reload.
- name: Compare it with the configuration that was last loaded
  ansible.builtin.command: cmp /etc/haproxy/haproxy.cfg /etc/haproxy/haproxy.cfg.loaded
  register: concord_comparison
  check_mode: false
  changed_when: false
  failed_when: false

- name: Start or reload HAProxy
  ansible.builtin.systemd:
    name: haproxy
    enabled: true
    state: "{{ 'started' if concord_comparison.rc == 0 else 'reloaded' }}"

- name: Record the loaded configuration
  ansible.builtin.copy:
    src: /etc/haproxy/haproxy.cfg
    dest: /etc/haproxy/haproxy.cfg.loaded
    remote_src: true
    mode: "0644"
