# shellcheck shell=bash
# The demo in compose.yaml, with the manual's commands.

get() { # host from which to ask, URL
    in_network_of "$1" curl --silent --show-error --fail --max-time 5 "$2"
}

page_lists() { # members by status
    local found
    found=$(get 1 http://127.0.0.1:7980/members | jq --raw-output '.members[].status' | sort | uniq -c | xargs)
    echo "$found"
    [[ $found == "$1" ]]
}

play_compose() {
    step 'Compose: a cold start'
    mkdir -p ~/.docker/cli-plugins
    ln -s /opt/docker-compose ~/.docker/cli-plugins
    on 1 follow 'docker compose up --detach
'
    within 30 page_lists '4 alive'
    [[ $(</var/log/commands.log) != *Pulling* ]]
    quietly says '<html' get 1 http://127.0.0.1:7980/
    quietly says 'encrypted = true' on 1 docker compose exec web swim info
    quietly says "Couldn't connect" get 2 http://10.0.0.1:7980/
    [[ -z $(git status --porcelain) ]]

    step 'Compose: a killed container fails'
    on 1 follow 'docker kill'
    within 30 page_lists '3 alive 1 failed'

    step 'Compose: more agents, and fewer'
    on 1 follow 'docker compose up --detach --scale'
    within 30 page_lists '9 alive'
    quietly on 1 docker compose up --detach --scale agent=2
    within 30 page_lists '3 alive 6 left'

    step 'Compose: changed sources give a new image'
    echo 'ENV REVISION=second' >>Dockerfile
    quietly on 1 docker compose up --detach
    git checkout --quiet Dockerfile
    quietly says second on 1 docker compose exec web printenv REVISION
    within 30 page_lists '4 alive'

    step 'Compose: nothing is left'
    on 1 follow 'docker compose down'
    [[ -z $(on 1 docker ps --all --quiet --filter label=com.docker.compose.project) ]]
    [[ -z $(on 1 docker volume ls --quiet --filter label=com.docker.compose.project) ]]
}
