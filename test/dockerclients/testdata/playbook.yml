# The tag "state" describes a cluster, "facts" reads it back, and "change" alters it.
- hosts: localhost
  gather_facts: false
  vars:
    image: "{{ lookup('env', 'IMAGE') }}"
  tasks:
    - tags: state
      block:
        - community.docker.docker_swarm: {state: present}
        - community.docker.docker_node: {hostname: w1, labels: {rack: a}}
        - community.docker.docker_network: {name: front, driver: overlay, attachable: true, labels: {tier: web}}
        - community.docker.docker_secret: {name: password, data: hunter2, labels: {tier: db}}
        - community.docker.docker_config: {name: settings, data: port = 8000}
        - community.docker.docker_swarm_service:
            name: plain
            image: "{{ image }}:1"
        - community.docker.docker_swarm_service:
            name: web
            image: "{{ image }}:1"
            resolve_image: true
            replicas: 2
            env: {A: "1"}
            labels: {tier: web}
            container_labels: {c: d}
            user: "7"
            init: true
            hosts: {db: 10.1.2.3}
            networks: [{name: front, aliases: [shop]}]
            publish: [{published_port: 8080, target_port: 8000}]
            secrets: [{secret_name: password, filename: db, mode: 0440}]
            configs: [{config_name: settings, filename: /etc/app.conf}]
            mounts: [{type: tmpfs, target: /scratch, tmpfs_size: 1M}]
            healthcheck: {test: [CMD, "true"], interval: 5s, retries: 2}
            limits: {cpus: 0.5, memory: 64M}
            reservations: {memory: 16M}
            placement: {constraints: [node.labels.rack == a], preferences: [{spread: node.labels.rack}]}
            restart_config: {condition: on-failure, delay: 2s, max_attempts: 3, window: 1m}
            update_config: {parallelism: 2, delay: 1s, order: start-first, failure_action: rollback}
            rollback_config: {parallelism: 1}
            logging: {driver: json-file, options: {max-size: 1m}}
            stop_grace_period: 3s
        - community.docker.docker_stack:
            name: shop
            compose:
              - version: "3.8"
                services:
                  app: {image: "{{ image }}:1", deploy: {replicas: 0}}

    - tags: facts
      block:
        - community.docker.docker_swarm_info: {nodes: true, services: true, tasks: true}
          register: swarm
        - community.docker.docker_node_info: {name: w1}
          register: node
        - community.docker.docker_swarm_service_info: {name: web}
          register: service
        - community.docker.docker_network_info: {name: front}
          register: network
        - community.docker.docker_stack_info:
          register: stacks
        - ansible.builtin.assert:
            that:
              - swarm.docker_swarm_manager
              - swarm.nodes | map(attribute='Hostname') | sort == ['m1', 'w1']
              - swarm.services | map(attribute='Name') | sort == ['plain', 'shop_app', 'web']
              - swarm.tasks | length >= 3
              - node.nodes[0].Spec.Labels.rack == 'a'
              - service.service.Spec.Mode.Replicated.Replicas == 2
              - network.network.Attachable
              - stacks.results | map(attribute='Name') | list == ['shop']

    - tags: change
      block:
        - community.docker.docker_swarm_service: {name: plain, image: "{{ image }}:2"}
          register: update
          failed_when: update.changes != ['image']
        - community.docker.docker_swarm_service: {name: web, state: absent}
        - community.docker.docker_node: {hostname: w1, labels_to_remove: [rack]}
