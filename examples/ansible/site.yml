---
# Installs the files of `kmsctl setup` on Debian machines. See docs/operations/ansible.md.
#
#   ansible-playbook -i prod/inventory.json site.yml -e concord_package=$PWD/concord-kms.deb

- name: Check the inventory
  hosts: concord_nodes:concord_balancers
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check that each machine has one purpose
      ansible.builtin.assert:
        that: concord_conflict is not defined
        fail_msg: "{{ concord_conflict | default('') }}"
        quiet: true

    # Only -e overrides a task's variables.
    - name: Check that the steps on your own machine run without sudo
      vars:
        ansible_become: false
      ansible.builtin.assert:
        that: not ansible_become | bool
        fail_msg: Omit -e ansible_become. The playbook uses sudo where it needs to.
        quiet: true

- name: Install the nodes
  hosts: concord_nodes
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Install the package
      ansible.builtin.import_tasks: tasks/package.yml
      when: concord_package is defined

    - name: Prepare the storage
      ansible.builtin.import_tasks: tasks/storage.yml

    - name: Install the node's folder
      ansible.builtin.import_tasks: tasks/files.yml

    - name: Start the node
      ansible.builtin.systemd:
        name: kmsd
        enabled: true
        state: started

- name: Restart the outdated nodes, one at a time
  hosts: concord_nodes
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Restart the node if that is needed and safe
      ansible.builtin.import_tasks: tasks/restart.yml
      when: not ansible_check_mode

- name: Install the load balancers, one at a time
  hosts: concord_balancers
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Install the load balancer
      ansible.builtin.import_tasks: tasks/balancer.yml
