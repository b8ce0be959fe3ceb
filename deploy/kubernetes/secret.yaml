# SPDX-License-Identifier: Apache-2.0
#
# Fill in both values, and keep this file out of version control. The daemons do not start with an empty value.
apiVersion: v1
kind: Secret
metadata:
  name: evensong
stringData:
  cluster.key: "" # evensong config key -
  tokens: "" # openssl rand -hex 32
