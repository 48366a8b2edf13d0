---
# The running node reports whether it is outdated, so a run that was interrupted loses no restart.
- name: Read the installed version
  ansible.builtin.command: kmsd --version
  register: concord_version
  changed_when: false

- name: Restart the node under the control of kmsctl
  vars:
    config: "{{ concord_kmsctl_config | default(inventory_dir ~ '/' ~ concord_operator_folder ~ '/kmsctl.toml') }}"
    kmsctl: kmsctl --config {{ config | quote }} --context {{ concord_region }} --output json
    wait: "{{ concord_wait | default('2m') }}"
  block:
    - name: Check whether a restart is needed and safe
      ansible.builtin.command: >-
        {{ kmsctl }} region check-restart {{ concord_node_id }} --wait {{ wait }}
        --if-outdated {{ concord_version.stdout | quote }}
        {{ '--allow-outage' if concord_allow_outage | default(false) | bool else '' }}
        {{ '--allow-sealed' if concord_allow_sealed | default(false) | bool else '' }}
      delegate_to: localhost
      vars:
        ansible_become: false
      register: concord_check
      changed_when: false

    - name: Restart the node
      ansible.builtin.systemd:
        name: kmsd
        state: restarted
      become: true
      when: (concord_check.stdout | from_json).Restart

    - name: Wait until the node is back in its region
      ansible.builtin.command: "{{ kmsctl }} region wait-for-node {{ concord_node_id }} --wait {{ wait }}"
      delegate_to: localhost
      vars:
        ansible_become: false
      changed_when: false
      when:
        - (concord_check.stdout | from_json).Restart
        - (concord_check.stdout | from_json).Member
