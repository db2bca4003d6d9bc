check = {
  id = "disk"
  name = "Disk space"
  args = ["/bin/sh", "-c", <<EOF
used=91
echo "${used}% used"
test $used -lt 90
EOF
  ]
  interval = "1s"
}
