---
- name: Create the data folder
  ansible.builtin.file:
    path: "{{ ['/etc/concord', concord_data_dir] | path_join }}"
    state: directory
    owner: kmsd
    group: kmsd
    mode: "0700"

# If the playbook created them, a missing mount would put the backups on the node's own disk.
- name: Check that the folders for backups and the audit archive exist
  ansible.builtin.stat:
    path: "{{ item }}"
    follow: true
  loop: "{{ concord_shared_folders }}"
  register: concord_shared
  failed_when: not concord_shared.stat.exists

- name: Give those that belong to root to the user kmsd
  ansible.builtin.file:
    path: "{{ item }}"
    owner: kmsd
  loop: "{{ concord_shared.results | selectattr('stat.uid', 'eq', 0) | map(attribute='item') | list }}"

- name: Check that kmsd can write to them, for which it needs the same user id on all nodes
  ansible.builtin.command:
    argv: [runuser, -u, kmsd, --, test, -w, "{{ item }}"]
  loop: "{{ concord_shared_folders }}"
  changed_when: false
