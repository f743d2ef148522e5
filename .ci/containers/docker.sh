# shellcheck shell=bash
# The manual's `docker run`, on three hosts.

run_agent() { # host
    on "$1" follow 'docker run --name swim'
}

# The manual's alternative to the host's network.
run_agent_with_published_ports() { # host
    local command ports="--publish 7946:7946/udp --publish 7946:7946/tcp --hostname host$1"
    command=$(block 'docker run --name swim')
    quietly on "$1" bash -ec "${command/--network host/$ports} -advertise=10.0.0.$1"
}

remove_agent() { # host
    quietly on "$1" docker stop swim
    quietly on "$1" docker rm swim
}

first_host_lists() { # members by status
    within 30 lists "$1" on 1 docker exec swim
}

replace_container() { # host, name of the event that is sent meanwhile, function that runs the new container
    remove_agent "$1"
    first_host_lists '2 alive 1 left'
    quietly on 1 docker exec swim swim event "$2"
    "$3" "$1"
    first_host_lists '3 alive'
    within 20 says "user-event: $2" on "$1" docker logs swim
}

play_docker() {
    step 'Docker: a cold start, with the seed last'
    on 1 follow 'keygen > key)'
    is_kept_secret key
    local host
    for host in 3 2 1; do
        run_agent "$host"
    done
    first_host_lists '3 alive'

    step 'Docker: a stopped container leaves, and the next one gets the events of the gap'
    replace_container 2 with-host-network run_agent

    step 'Docker: a killed container fails, and gets the events of the gap'
    quietly on 3 docker kill swim
    first_host_lists '2 alive 1 failed'
    quietly on 1 docker exec swim swim event after-kill
    quietly on 3 docker start swim
    first_host_lists '3 alive'
    within 20 says 'user-event: after-kill' on 3 docker logs swim

    step 'Docker: the agent comes back with its engine'
    stop_engine 2
    first_host_lists '2 alive 1 left'
    start_engine 2
    first_host_lists '3 alive'

    step 'Docker: published ports'
    replace_container 3 to-published-ports run_agent_with_published_ports
    replace_container 3 with-published-ports run_agent_with_published_ports

    step 'Docker: a wrong key keeps an agent out'
    remove_agent 2
    # The running containers keep the file that they have mounted.
    rm key
    on 2 follow 'keygen > key)'
    run_agent 2
    within 30 says 'the peer uses a different key' on 2 docker exec swim swim ready -timeout=1s
    first_host_lists '2 alive 1 left'

    for host in 1 2 3; do
        remove_agent "$host"
    done
    rm key
}
